//! The committed log of a real keyspace, with its view at each revision. States with the same log share it.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::rc::Rc;

use bytes::Bytes;
use outrigger_core::lock::Queue;
use outrigger_core::mvcc::{Answer, Command, KeySpace, KeyValue, KvOp, Range, View};
use outrigger_core::state_machine::StateMachine as _;
use outrigger_core::types::Revision;

/// The state after a command.
pub(super) struct Version {
    pub(super) view: View,
    /// The queue, oldest key first.
    pub(super) keys: Vec<KeyValue>,
    /// Covers all that a call can read.
    pub(super) digest: u64,
}

pub(super) struct Log {
    queue: Queue,
    /// The commands that changed something.
    commands: Vec<Command>,
    pub(super) newest: Rc<Version>,
    older: Vec<Rc<Version>>,
    /// A keyspace cannot be cloned, so a command is applied to a replay of the log, once.
    appended: RefCell<HashMap<Bytes, Appended>>,
}

#[derive(Clone)]
struct Appended {
    answer: Answer,
    /// `None` if the command changes nothing.
    log: Option<Rc<Log>>,
}

impl Version {
    fn of(queue: &Queue, view: View) -> Rc<Self> {
        let keys = view.range(&Range { limit: 0, ..queue.first() }).unwrap_or_default().kvs;
        let mut hasher = DefaultHasher::new();
        view.revision().hash(&mut hasher);
        view.leases().iter().for_each(|lease| lease.id.hash(&mut hasher));
        keys.iter().for_each(|kv| (&kv.key, kv.create_revision, kv.mod_revision).hash(&mut hasher));
        Rc::new(Self { view, keys, digest: hasher.finish() })
    }

    /// Whether the key that was created in this revision exists.
    pub(super) fn has(&self, created: Revision) -> bool {
        self.keys.iter().any(|kv| kv.create_revision == created.0)
    }
}

impl Log {
    pub(super) fn new(queue: Queue) -> Rc<Self> {
        let newest = Version::of(&queue, View::default());
        Rc::new(Self { queue, commands: Vec::new(), newest, older: Vec::new(), appended: RefCell::default() })
    }

    /// The states from this revision on.
    pub(super) fn since(&self, revision: Revision) -> impl Iterator<Item = &Version> {
        let all = self.older.iter().chain([&self.newest]);
        all.map(Rc::as_ref).filter(move |version| version.view.revision() >= revision)
    }

    /// Commits and applies a command.
    pub(super) fn append(log: &mut Rc<Self>, op: KvOp) -> Answer {
        let command = Command::new(op);
        let encoded = command.encode_to_bytes();
        let appended =
            log.appended.borrow_mut().entry(encoded).or_insert_with(|| log.replay(command)).clone();
        if let Some(longer) = appended.log {
            *log = longer;
        }
        appended.answer
    }

    fn replay(&self, command: Command) -> Appended {
        let mut store = KeySpace::default();
        for earlier in &self.commands {
            store.apply_command(earlier);
        }
        let answer = store.apply_command(&command);
        let newest = Version::of(&self.queue, store.view());
        let log = (newest.digest != self.newest.digest).then(|| {
            // A change of the leases alone has no revision, and no call reads them.
            let older = self.older.iter().chain([&self.newest]);
            let older = older.filter(|old| old.view.revision() < newest.view.revision()).cloned().collect();
            let commands = self.commands.iter().cloned().chain([command]).collect();
            Rc::new(Self { queue: self.queue.clone(), commands, newest, older, appended: RefCell::default() })
        });
        Appended { answer, log }
    }
}
