//! The keyspace's reads of a value file: through the cache, verified, and repaired if they fail.

use bytes::Bytes;
use outrigger_core::values::{Access, CacheSlot, Copies, Extent, Progress, ValueRef, ValueSource};
use outrigger_mutants::mutant;

use super::super::StoreError;
use super::file::{OpenFile, is_intact};
use super::repair::NoCopy;

/// A value that is sent in parts is first verified in pieces of this size.
const PIECE_BYTES: u32 = 64 << 10;

impl OpenFile {
    /// Reads a value that a snapshot moves. If that fails, the value is fetched if `may_fetch`, or else stays where it is.
    pub(super) fn read_to_move(&self, value: ValueRef<'_>, may_fetch: bool) -> Result<Bytes, NoCopy> {
        self.read_checked(value.extent).map(Bytes::from).or_else(|cause| {
            let repairs = &self.shared.repairs;
            if !repairs.is_enabled() {
                self.fail(&cause);
            }
            self.set_damaged(true);
            let fetched = if may_fetch { repairs.fetch(value, None, &cause) } else { Err(NoCopy::NotNow) };
            if fetched.is_err() && !self.is_listed(value.extent) {
                // This snapshot would release the WAL, which has the only intact copy. A restart rebuilds the value from it.
                (self.shared.options.fail)(&cause);
            }
            fetched
        })
    }

    /// Returns `None` if no copy is reachable now.
    fn try_repair(
        &self,
        value: ValueRef<'_>,
        view: Option<&dyn Copies>,
        cause: &StoreError,
    ) -> Option<Bytes> {
        self.set_damaged(true);
        let bytes = match self.shared.repairs.fetch(value, view, cause) {
            Ok(bytes) => bytes,
            Err(NoCopy::NotNow) => return None,
            Err(NoCopy::Lost) => self.fail(cause),
        };
        self.shared.repairs.store(self.id, value, &bytes);
        Some(bytes)
    }

    fn repair(&self, value: ValueRef<'_>, view: Option<&dyn Copies>, cause: &StoreError) -> Bytes {
        self.try_repair(value, view, cause).unwrap_or_else(|| (self.shared.options.fail)(cause))
    }

    /// The `len` bytes after `progress`, and the progress after them. The error is `None` if the read would block.
    fn part(
        &self,
        extent: Extent,
        progress: Progress,
        len: u32,
        access: Access,
    ) -> Result<(Vec<u8>, Progress), Option<StoreError>> {
        let part = Extent { offset: extent.offset + progress.bytes, len, ..extent };
        let bytes = match access {
            Access::Blocking => self.read_unchecked(part)?,
            Access::NonBlocking => self.try_read_unchecked(part).ok_or(None)?,
        };
        let next = Progress { bytes: progress.bytes + len, crc: crc32c::crc32c_append(progress.crc, &bytes) };
        let is_sound = next.bytes < extent.len || next.crc == extent.crc || mutant!(ValueChecksumIgnored);
        if is_sound && bytes.len() == len as usize {
            Ok((bytes, next))
        } else {
            Err(Some(self.damaged(extent)))
        }
    }

    /// As [`OpenFile::part`]. The first part waits for the whole value to be verified, because a part that was sent cannot be repaired.
    fn verified_part(
        &self,
        extent: Extent,
        progress: Progress,
        len: u32,
        access: Access,
    ) -> Result<(Vec<u8>, Progress), Option<StoreError>> {
        let (bytes, next) = self.part(extent, progress, len, access)?;
        let mut ahead = next;
        while progress.bytes == 0 && ahead.bytes < extent.len {
            ahead = self.part(extent, ahead, PIECE_BYTES.min(extent.len - ahead.bytes), access)?.1;
        }
        Ok((bytes, next))
    }
}

impl ValueSource for OpenFile {
    fn read(&self, value: ValueRef<'_>, slot: &mut CacheSlot, view: Option<&dyn Copies>) -> Bytes {
        let (cache, key) = (&self.shared.cache, (self.id, value.extent.offset));
        cache.get(key, *slot).unwrap_or_else(|| match self.read_checked(value.extent) {
            Ok(bytes) => cache.offer(key, bytes, slot),
            Err(error) => self.repair(value, view, &error),
        })
    }

    fn read_once(&self, value: ValueRef<'_>) -> Bytes {
        self.read_checked(value.extent).map_or_else(|error| self.repair(value, None, &error), Bytes::from)
    }

    fn read_unless_unreachable(&self, value: ValueRef<'_>) -> Option<Bytes> {
        self.read_checked(value.extent)
            .map_or_else(|error| self.try_repair(value, None, &error), |bytes| Some(bytes.into()))
    }

    fn verify(&self, value: ValueRef<'_>) {
        // The next snapshot repairs a listed value. Any other is repaired now, or rebuilt from the WAL while that still has it.
        if self.shared.repairs.is_enabled() && self.is_listed(value.extent) {
            self.read_if_intact(value.extent);
        } else {
            self.read_once(value);
        }
    }

    fn try_read(&self, extent: Extent, slot: &mut CacheSlot) -> Option<Bytes> {
        let (cache, key) = (&self.shared.cache, (self.id, extent.offset));
        cache.get(key, *slot).or_else(|| {
            let value = self.try_read_unchecked(extent)?;
            is_intact(&value, extent).then(|| cache.offer(key, value, slot))
        })
    }

    fn read_if_intact(&self, extent: Extent) -> Option<Bytes> {
        self.read_checked(extent).inspect_err(|_| self.set_damaged(true)).ok().map(Bytes::from)
    }

    fn read_part(
        &self,
        value: ValueRef<'_>,
        progress: &mut Progress,
        len: u32,
        access: Access,
    ) -> Option<Bytes> {
        let error = match self.verified_part(value.extent, *progress, len, access) {
            Ok((bytes, next)) => {
                *progress = next;
                return Some(bytes.into());
            }
            Err(error) => error.filter(|_| access == Access::Blocking)?,
        };
        let (whole, start) = (self.repair(value, None, &error), progress.bytes as usize);
        if crc32c::crc32c(&whole.slice(..start)) != progress.crc {
            // The damage is newer than the first part, and was sent. Only the end of the connection takes it back.
            (self.shared.options.fail)(&error);
        }
        // A copy, so that a slow client does not hold the whole value.
        let part = Bytes::copy_from_slice(&whole.slice(start..start + len as usize));
        *progress = Progress { bytes: progress.bytes + len, crc: crc32c::crc32c_append(progress.crc, &part) };
        Some(part)
    }
}
