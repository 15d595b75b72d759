//! An open file of the simulated disk.

use std::io;

use outrigger_storage::fs::File;

use super::SimDisk;
use super::inodes::Number;
use crate::schedule::ValueCall;

#[derive(Debug)]
pub(super) struct SimFile {
    pub(super) disk: SimDisk,
    pub(super) inode: Number,
    pub(super) has_values: bool,
}

impl SimFile {
    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.state();
        state.change()?;
        if state.fails_to_sync() || (self.has_values && state.fails_value_call(ValueCall::Sync)) {
            state.inodes.file(self.inode)?.forget_dirty();
            return Err(io::Error::other("EIO"));
        }
        state.inodes.file(self.inode)?.sync();
        Ok(())
    }
}

impl File for SimFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.disk.state();
        if self.has_values && state.fails_value_call(ValueCall::Read) {
            return Err(io::Error::other("EIO"));
        }
        if !self.has_values && std::mem::take(&mut state.faults.failing_read) {
            state.counts.failed_reads += 1;
            return Err(io::Error::other("EIO"));
        }
        Ok(state.inodes.file(self.inode)?.read(buffer, offset))
    }

    /// Every other file is in the page cache.
    fn try_read_at(&self, buffer: &mut [u8], offset: u64) -> bool {
        let (mut state, len) = (self.disk.state(), buffer.len());
        self.inode.is_multiple_of(2)
            && state.inodes.file(self.inode).is_ok_and(|file| file.read(buffer, offset) == len)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.change()?;
        if self.has_values && state.fails_value_call(ValueCall::Write) {
            return Err(io::Error::other("EIO"));
        }
        let growth = state.inodes.growth(self.inode, offset as usize + bytes.len());
        let room = state.room_for(growth);
        state.counts.full_for_values += u64::from(self.has_values && room.is_err());
        room?;
        state.inodes.write(self.inode, bytes, offset as usize)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.disk.state().inodes.file(self.inode)?.len() as u64)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.change()?;
        let growth = state.inodes.growth(self.inode, len as usize);
        state.room_for(growth)?;
        if growth > 0 { state.inodes.resize(self.inode, len as usize) } else { Ok(()) }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.change()?;
        state.inodes.resize(self.inode, len as usize)
    }

    fn settle(&self) -> io::Result<()> {
        let mut state = self.disk.state();
        state.change()?;
        state.inodes.file(self.inode)?.settle();
        Ok(())
    }
}
