//! Carries a singleton's files to and from the cluster's members.
//!
//! [`import()`] and [`export()`] convert between the stored files and a directory or a tar archive.

mod adoption;
mod archive;
mod error;
mod export;
mod import;
mod options;
mod pax;
mod source;
mod tunnel;
mod unpack;

pub use adoption::{Adoption, adoption};
pub use error::TransferError;
pub use export::{Export, export, status};
pub use import::{Imported, accept, import, remove};
pub use options::ImportOptions;
pub use tunnel::{Tunnel, connect};
