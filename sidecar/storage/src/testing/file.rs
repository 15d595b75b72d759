//! An open file of the simulated disk.

use std::io;
use std::path::PathBuf;

use super::faults::is_value_file;
use super::inodes::Number;
use super::{SimFs, State, ValueCall};
use crate::fs::File;

#[derive(Debug)]
pub(super) struct SimFile {
    pub(super) fs: SimFs,
    pub(super) inode: Number,
    /// The path under which the file was opened.
    pub(super) path: PathBuf,
}

impl SimFile {
    fn sync(&self, state: &mut State) -> io::Result<()> {
        let result = match state.faults.sync_data {
            Some(kind) => Err(kind.into()),
            None => state.check_sync().and_then(|()| state.check_value_call(&self.path, ValueCall::Sync)),
        };
        let file = state.inodes.file(self.inode)?;
        // After a failed sync, Linux marks the pages as clean although they are not on the disk.
        result.map(|()| file.sync()).inspect_err(|_| file.dirty.clear())
    }
}

impl File for SimFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.fs.block_while(|state| state.is_hung(&self.path));
        state.check_read(&self.path)?;
        let read = state.inodes.file(self.inode)?.read(buffer, offset as usize);
        read.inspect_err(|_| state.counts.unreadable += 1)
    }

    fn try_read_at(&self, buffer: &mut [u8], offset: u64) -> bool {
        let mut state = self.fs.state();
        if !state.is_cached.unwrap_or(self.inode.is_multiple_of(2)) || state.is_hung(&self.path) {
            return false;
        }
        let read = state.inodes.file(self.inode).and_then(|file| file.read(buffer, offset as usize));
        read.is_ok_and(|count| count == buffer.len())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.fs.change()?;
        state.counts.writes += 1;
        state.writers.insert(std::thread::current().id());
        state.check_value_call(&self.path, ValueCall::Write)?;
        let room = state.check_room(self.inode, offset as usize + bytes.len());
        room.inspect_err(|_| state.counts.full_for_values += u64::from(is_value_file(&self.path)))?;
        state.inodes.file(self.inode).map(|file| file.write(bytes, offset as usize))
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.fs.change()?;
        state.counts.sync_data += 1;
        self.sync(&mut state)
    }

    fn sync_all(&self) -> io::Result<()> {
        let mut state = self.fs.block_while(|state| state.faults.hung_syncs);
        state.check_change()?;
        state.counts.sync_all += 1;
        self.sync(&mut state)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.fs.state().inodes.file(self.inode)?.now.len() as u64)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut state = self.fs.change()?;
        state.faults.allocate.map_or(Ok(()), Err)?;
        state.check_room(self.inode, len as usize)?;
        state.inodes.file(self.inode).map(|file| file.resize(file.now.len().max(len as usize)))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.fs.change()?.inodes.file(self.inode).map(|file| file.resize(len as usize))
    }

    fn settle(&self) -> io::Result<()> {
        let mut state = self.fs.change()?;
        let file = state.inodes.file(self.inode)?;
        file.sync();
        file.now.clone_from(&file.durable);
        Ok(())
    }
}
