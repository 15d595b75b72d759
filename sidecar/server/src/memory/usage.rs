//! Reads how much memory the kernel cannot reclaim. The page cache is left out: it fills any limit, and shrinks on demand.

use std::path::PathBuf;
use std::{fs, io};

use super::{Cgroup, Version};

/// `total_rss` is anonymous memory only (cgroup-v1/memory.rst, 5.2).
const V1_FIELDS: &[&str] = &["total_rss", "total_shmem"];
const V2_FIELDS: &[&str] = &["anon", "shmem", "sock", "kernel_stack", "pagetables", "slab_unreclaimable"];
const PROCESS_FIELDS: &[&str] = &["RssAnon:", "RssShmem:"];

/// The kernel's statistics of the memory that counts against a limit.
#[derive(Debug)]
pub struct UsageFile {
    path: PathBuf,
    fields: &'static [&'static str],
    unit_bytes: u64,
}

impl UsageFile {
    /// Those of the cgroup that sets this limit. Any other limit is from `--memory-limit`, and applies to this process alone.
    #[must_use]
    pub fn for_limit(limit_bytes: u64, cgroup: Option<&Cgroup>) -> Self {
        let of_cgroup = cgroup.and_then(|cgroup| {
            let (_, directory) = cgroup.limits().find(|(bytes, _)| *bytes == limit_bytes)?;
            let fields = match cgroup.version {
                Version::V1 => V1_FIELDS,
                Version::V2 => V2_FIELDS,
            };
            Some(Self { path: directory.join("memory.stat"), fields, unit_bytes: 1 })
        });
        // A sandbox may show a limit without statistics.
        of_cgroup.filter(|file| file.read().is_ok()).unwrap_or_else(|| Self {
            path: "/proc/self/status".into(),
            fields: PROCESS_FIELDS,
            unit_bytes: 1 << 10,
        })
    }

    /// The memory in use, in bytes.
    ///
    /// # Errors
    /// When the file cannot be read, or has none of the fields.
    pub fn read(&self) -> io::Result<u64> {
        let text = fs::read_to_string(&self.path)?;
        let sizes = text.lines().filter_map(|line| {
            let mut words = line.split_whitespace();
            words.next().filter(|name| self.fields.contains(name))?;
            words.next()?.parse::<u64>().ok()
        });
        let missing = || io::Error::other(format!("{} has none of {:?}", self.path.display(), self.fields));
        Ok(sizes.reduce(u64::saturating_add).ok_or_else(missing)? * self.unit_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_read_where_the_limit_is_set_and_excludes_the_page_cache() {
        for (version, stat) in [
            (Version::V1, "rss 1\ntotal_cache 900\ntotal_rss 30\ntotal_rss_huge 8\ntotal_shmem 7\n"),
            (
                Version::V2,
                "anon 30\nfile 900\nsock 2\nshmem 4\nanon_thp 8\nslab_reclaimable 50\nslab_unreclaimable 1\n",
            ),
        ] {
            let pod = tempfile::tempdir().unwrap();
            fs::write(pod.path().join(version.limit_file()), "1000\n").unwrap();
            fs::write(pod.path().join("memory.stat"), stat).unwrap();
            let cgroup =
                Cgroup { version, mount_point: pod.path().into(), directory: pod.path().join("container") };
            assert_eq!(UsageFile::for_limit(1000, Some(&cgroup)).read().unwrap(), 37);
            assert!(UsageFile::for_limit(500, Some(&cgroup)).read().unwrap() > 64 << 10, "this process");
        }
    }
}
