//! The marks on volumes: files that name the latched cluster of each volume, as a claim's annotation does on Kubernetes.
//!
//! A mark outlives the record: as long as it exists, no second cluster is founded over the data of its volume.

use std::collections::BTreeMap;
use std::fs;

use outrigger_resources::cluster::ids::{ClusterId, ClusterName, PerPool, PodId};

use crate::layout::Layout;
use crate::record::replace_file;

/// All marks of a cluster's volumes.
#[derive(Clone, Debug, Default)]
pub struct Marks(BTreeMap<PodId, ClusterId>);

impl Marks {
    /// Reads the marks; a malformed one is logged and left out, because the member itself reports its cluster too.
    #[must_use]
    pub fn read(layout: &Layout, name: &ClusterName) -> Self {
        let mut marks = BTreeMap::new();
        for ordinal in PerPool::voters(u8::MAX, 1).pods() {
            let path = layout.mark(&name.pod(ordinal));
            let Ok(text) = fs::read_to_string(&path) else { continue };
            match text.trim().parse() {
                Ok(cluster) => {
                    marks.insert(ordinal, cluster);
                }
                Err(error) => tracing::warn!(path = %path.display(), %error, "a mark that cannot be read"),
            }
        }
        Self(marks)
    }

    /// The marked volumes, each with its cluster.
    #[must_use]
    pub fn all(&self) -> &BTreeMap<PodId, ClusterId> {
        &self.0
    }

    /// Marks a volume, unless it has this mark already.
    ///
    /// # Errors
    /// The mark cannot be written.
    pub fn set(
        &mut self,
        layout: &Layout,
        name: &ClusterName,
        ordinal: PodId,
        cluster: ClusterId,
    ) -> std::io::Result<()> {
        if self.0.get(&ordinal) == Some(&cluster) {
            return Ok(());
        }
        replace_file(&layout.mark(&name.pod(ordinal)), format!("{cluster}\n").as_bytes())?;
        self.0.insert(ordinal, cluster);
        Ok(())
    }

    /// Removes the mark of a volume that was moved away.
    ///
    /// # Errors
    /// The mark cannot be removed.
    pub fn clear(&mut self, layout: &Layout, name: &ClusterName, ordinal: PodId) -> std::io::Result<()> {
        match fs::remove_file(layout.mark(&name.pod(ordinal))) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => {
                self.0.remove(&ordinal);
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_outlive_the_run_until_they_are_cleared() {
        let directory = tempfile::tempdir().unwrap();
        let layout = Layout::create(directory.path()).unwrap();
        let name = ClusterName("orders".to_owned());
        let cluster = ClusterId::from_wire(7).unwrap();
        let mut marks = Marks::default();
        marks.set(&layout, &name, PodId::main(2), cluster).unwrap();
        assert_eq!(Marks::read(&layout, &name).all().get(&PodId::main(2)), Some(&cluster));
        marks.clear(&layout, &name, PodId::main(2)).unwrap();
        marks.clear(&layout, &name, PodId::main(2)).unwrap();
        assert!(Marks::read(&layout, &name).all().is_empty());
    }
}
