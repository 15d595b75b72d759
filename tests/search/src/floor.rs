//! Placeholder, to be replaced.

use crate::{Explored, Search};

pub(crate) const SEARCH: Search = Search { name: "floor", run: || Ok(Explored::default()), finds: &[] };
