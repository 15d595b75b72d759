//! The keyspace's reads of a value file: through the cache, verified, and repaired if they fail.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use outrigger_core::values::{Access, CacheSlot, Extent, NO_FILE, NoCopy, Progress, ValueRef, ValueSource};
use outrigger_mutants::mutant;

use super::super::StoreError;
use super::file::{OpenFile, is_intact};

/// A value that is sent in parts is first verified in pieces of this size.
const PIECE_BYTES: u32 = 64 << 10;

impl OpenFile {
    /// Reads a value that a snapshot moves. A damaged one stays where it is, unless this snapshot would release its intact copy.
    pub(super) fn read_to_move(&self, value: ValueRef<'_>) -> Option<Bytes> {
        let cause = match self.read_checked(value.extent) {
            Ok(bytes) => return Some(bytes.into()),
            Err(cause) => cause,
        };
        if !self.note_failure(&cause) || self.is_listed(value.extent) {
            return None;
        }
        let bytes =
            self.fetch(value, &cause).inspect_err(|_| self.rebuild_if_possible(value.extent, &cause)).ok()?;
        self.shared.repairs.fetch_add(1, Ordering::Relaxed);
        Some(bytes)
    }

    fn fetch(&self, value: ValueRef<'_>, cause: &StoreError) -> Result<Bytes, NoCopy> {
        self.note_failure(cause);
        let peers = self.shared.links.get().ok_or(NoCopy::Lost)?.peers.upgrade().ok_or(NoCopy::NotNow)?;
        peers.fetch(&value.owner.id(), cause)
    }

    /// On a full disk the next read fetches the value again.
    fn repair(&self, value: ValueRef<'_>, cause: &StoreError) -> Result<Bytes, NoCopy> {
        let bytes = self.fetch(value, cause)?;
        if self.note_failure(cause)
            && let Some(log) = self.shared.links.get().and_then(|links| links.log.upgrade())
        {
            log.repair(self.id, value, &bytes);
        }
        Ok(bytes)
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
    fn read(&self, value: ValueRef<'_>, slot: &mut CacheSlot) -> Result<Bytes, NoCopy> {
        let (cache, key) = (&self.shared.cache, (self.id, value.extent.offset));
        if let Some(bytes) = cache.get(key, *slot) {
            return Ok(bytes);
        }
        match self.read_checked(value.extent) {
            Ok(bytes) => Ok(cache.offer(key, bytes, slot)),
            Err(error) => self.repair(value, &error),
        }
    }

    /// Stores no copy, because a transfer's rows are not the keyspace's. The failure starts the repair of the whole file.
    fn read_once(&self, value: ValueRef<'_>) -> Result<Bytes, NoCopy> {
        self.read_checked(value.extent).map(Bytes::from).or_else(|error| self.fetch(value, &error))
    }

    fn read_ahead(&self, offset: u32, len: u32) -> Vec<u8> {
        self.try_read_unchecked(Extent { offset, len, crc: 0 }).unwrap_or_default()
    }

    fn is_suspect(&self) -> bool {
        self.is_damaged() || self.is_revoked() || self.id == NO_FILE
    }

    fn try_read(&self, extent: Extent, slot: &mut CacheSlot) -> Option<Bytes> {
        let (cache, key) = (&self.shared.cache, (self.id, extent.offset));
        cache.get(key, *slot).or_else(|| {
            let value = self.try_read_unchecked(extent)?;
            is_intact(&value, extent).then(|| cache.offer(key, value, slot))
        })
    }

    fn read_local(&self, extent: Extent) -> Result<Bytes, NoCopy> {
        self.read_checked(extent).map(Bytes::from).map_err(|error| {
            if self.note_failure(&error) && self.is_listed(extent) { NoCopy::Lost } else { NoCopy::NotNow }
        })
    }

    fn read_part(
        &self,
        value: ValueRef<'_>,
        progress: &mut Progress,
        len: u32,
        access: Access,
    ) -> Result<Option<Bytes>, NoCopy> {
        let error = match self.verified_part(value.extent, *progress, len, access) {
            Ok((bytes, next)) => {
                *progress = next;
                return Ok(Some(bytes.into()));
            }
            Err(Some(error)) if access == Access::Blocking => error,
            Err(_) => return Ok(None),
        };
        let (whole, start) = (self.repair(value, &error)?, progress.bytes as usize);
        if crc32c::crc32c(&whole.slice(..start)) != progress.crc {
            // The damage is newer than the first part, and was sent. The response must stay incomplete.
            return Err(NoCopy::NotNow);
        }
        // A copy, so that a slow client does not hold the whole value.
        let part = Bytes::copy_from_slice(&whole.slice(start..start + len as usize));
        *progress = Progress { bytes: progress.bytes + len, crc: crc32c::crc32c_append(progress.crc, &part) };
        Ok(Some(part))
    }
}
