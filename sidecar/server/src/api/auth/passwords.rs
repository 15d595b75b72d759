//! Hashes and verifies passwords with bcrypt, a few at a time and with a fair queue.
//!
//! Verified passwords are cached, so a flood of wrong ones does not lock out a user who signed in before. But a cache also lets
//! a client test guesses without waiting for bcrypt. So an address with many recent misses only gets cache hits for passwords
//! that it has presented itself. Addresses with many wrong passwords share one short lane of the queue.

mod queue;

use std::collections::HashMap;
use std::net::IpAddr;
use std::num::NonZero;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use ring::hmac;
use tokio::sync::OwnedSemaphorePermit;

use self::queue::{Place, Queue, Source};
use super::recent::{Digest, Recent, to_digest};

/// bcrypt ignores what follows.
const MAX_PASSWORD_BYTES: usize = 72;
/// Cache misses in one [`INTERVAL`] from which an address gets no cache hits for the passwords of others.
const MAX_MISSES: u32 = 16;
/// Wrong passwords in one [`INTERVAL`] from which an address counts as guessing.
const MAX_WRONG: u32 = 16;
const INTERVAL: Duration = Duration::from_secs(60);
/// Addresses whose attempts are counted; all further ones count as guessing.
const MAX_ADDRESSES: usize = 4096;

/// Why a password is not hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HashError {
    QueueFull,
    TooLong,
}

/// Resolves to whether the password matches; `None` if it lost its place in the queue.
type Verification = Shared<BoxFuture<'static, Option<bool>>>;

/// A password to verify.
struct Attempt {
    from: Option<IpAddr>,
    tag: Digest,
    hash: String,
    password: Vec<u8>,
}

/// The recent attempts of one address.
#[derive(Clone, Copy, Default)]
struct Counts {
    misses: u32,
    wrong: u32,
}

pub(crate) struct Passwords {
    cost: u32,
    /// The cache holds HMACs under this random key, never passwords.
    key: hmac::Key,
    queue: Arc<Queue>,
    state: Mutex<State>,
}

struct State {
    verified: Recent<()>,
    /// Clients that present the same password at the same time share one verification.
    running: HashMap<Digest, Verification>,
    counts: HashMap<Option<IpAddr>, Counts>,
    counted_since: Instant,
}

impl std::fmt::Debug for Passwords {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Passwords").field("cost", &self.cost).finish_non_exhaustive()
    }
}

impl Passwords {
    pub(super) fn new(cost: u32) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self {
            cost,
            key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
            queue: Queue::new(if cores >= 4 { 2 } else { 1 }),
            state: Mutex::new(State {
                verified: Recent::default(),
                running: HashMap::new(),
                counts: HashMap::new(),
                counted_since: Instant::now(),
            }),
        }
    }

    /// The hash of a new password, in the form that etcd stores.
    pub(crate) async fn hash(&self, password: String) -> Result<Bytes, HashError> {
        if password.len() > MAX_PASSWORD_BYTES {
            return Err(HashError::TooLong);
        }
        let place = self.queue.join(Source::Administrators).ok_or(HashError::QueueFull)?;
        let (cost, salt) = (self.cost, rand::random::<[u8; 16]>());
        let hash = move || {
            let parts = bcrypt::hash_with_salt(password, cost, salt).ok()?;
            Some(Bytes::from(parts.format_for_version(bcrypt::Version::TwoA)))
        };
        // The cost was checked at start, so this fails only when the process shuts down.
        run(place.thread(|| true).await, hash).await.flatten().ok_or(HashError::QueueFull)
    }

    /// Whether the password matches the hash.
    pub(crate) async fn verify(
        self: &Arc<Self>,
        hash: &[u8],
        password: &str,
        from: Option<IpAddr>,
    ) -> Result<bool, HashError> {
        let password: Vec<u8> = password.bytes().take(MAX_PASSWORD_BYTES).collect();
        let for_all = self.tag(hash, &password);
        let for_address = self.tag(&for_all, format!("{from:?}").as_bytes());
        let verification = {
            let mut state = self.state();
            if state.verified.get(&for_address).is_some() {
                return Ok(true);
            }
            if state.counts(from).misses < MAX_MISSES && state.verified.get(&for_all).is_some() {
                state.verified.insert(for_address, ());
                return Ok(true);
            }
            state.count(from, |counts| &mut counts.misses);
            if let Some(running) = state.running.get(&for_all) {
                running.clone()
            } else {
                let place = self.queue.join(state.source(from)).ok_or(HashError::QueueFull)?;
                let hash = String::from_utf8_lossy(hash).into_owned();
                let verification = self.start(place, Attempt { from, tag: for_all, hash, password });
                state.running.insert(for_all, verification.clone());
                verification
            }
        };
        let matches = verification.await.ok_or(HashError::QueueFull)?;
        if matches {
            self.state().verified.insert(for_address, ());
        }
        Ok(matches)
    }

    /// Verifies in a task of its own. A client that gives up and tries again keeps its place, or finds the result in the cache.
    fn start(self: &Arc<Self>, place: Place, attempt: Attempt) -> Verification {
        let (this, Attempt { from, tag, hash, password }) = (Arc::clone(self), attempt);
        let task = tokio::spawn(async move {
            let verify = move || bcrypt::verify(password, &hash).unwrap_or(false);
            let matches = run(this.thread_for(place, from).await, verify).await;
            let mut state = this.state();
            state.running.remove(&tag);
            match matches {
                Some(true) => state.verified.insert(tag, ()),
                Some(false) => state.count(from, |counts| &mut counts.wrong),
                None => {}
            }
            matches
        });
        task.map(Result::unwrap_or_default).boxed().shared()
    }

    /// If the address turns out to be guessing meanwhile, its password moves to the guessers' lane, which may be full.
    async fn thread_for(&self, place: Place, from: Option<IpAddr>) -> Option<OwnedSemaphorePermit> {
        let source = place.source;
        match place.thread(|| source == Source::Guessers || source == self.state().source(from)).await {
            None => self.queue.join(Source::Guessers)?.thread(|| true).await,
            thread => thread,
        }
    }

    fn tag(&self, first: &[u8], second: &[u8]) -> Digest {
        let mut context = hmac::Context::with_key(&self.key);
        context.update(&first.len().to_le_bytes());
        context.update(first);
        context.update(second);
        to_digest(context.sign().as_ref())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Hashes on another thread; `None` without a permit.
async fn run<T: Send + 'static>(
    thread: Option<OwnedSemaphorePermit>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let thread = thread?;
    let hashing = tokio::task::spawn_blocking(move || {
        // Held here, because the work goes on when its caller is cancelled.
        let _thread = thread;
        work()
    });
    hashing.await.ok()
}

impl State {
    fn counts(&mut self, from: Option<IpAddr>) -> Counts {
        if self.counted_since.elapsed() >= INTERVAL {
            self.counts.clear();
            self.counted_since = Instant::now();
        }
        match self.counts.get(&from) {
            Some(counts) => *counts,
            None if self.counts.len() < MAX_ADDRESSES => Counts::default(),
            None => Counts { misses: MAX_MISSES, wrong: MAX_WRONG },
        }
    }

    fn source(&mut self, from: Option<IpAddr>) -> Source {
        if self.counts(from).wrong >= MAX_WRONG { Source::Guessers } else { Source::Address(from) }
    }

    fn count(&mut self, from: Option<IpAddr>, which: fn(&mut Counts) -> &mut u32) {
        if self.counts.len() < MAX_ADDRESSES || self.counts.contains_key(&from) {
            let count = which(self.counts.entry(from).or_default());
            *count = count.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    fn address(last: u8) -> Option<IpAddr> {
        Some(IpAddr::from([10, 0, 0, last]))
    }

    #[tokio::test]
    async fn only_the_right_password_matches_and_a_long_one_is_not_cut_off() {
        let passwords = Arc::new(Passwords::new(4));
        let longest = "p".repeat(72);
        for password in ["", "sécret", &longest] {
            let hash = passwords.hash(password.to_owned()).await.unwrap();
            assert!(hash.starts_with(b"$2a$04$"));
            assert_eq!(passwords.verify(&hash, password, None).await, Ok(true));
            assert_eq!(passwords.verify(&hash, "other", None).await, Ok(false));
            assert_eq!(passwords.verify(b"", password, None).await, Ok(false));
        }
        assert_eq!(passwords.hash("p".repeat(73)).await, Err(HashError::TooLong));
    }

    #[tokio::test]
    async fn many_clients_with_one_password_share_a_verification() {
        let passwords = Arc::new(Passwords::new(4));
        let hash = passwords.hash("right".into()).await.unwrap();
        let all = join_all((0..=255).map(|last| passwords.verify(&hash, "right", address(last)))).await;
        assert!(all.iter().all(|result| *result == Ok(true)));
    }

    #[tokio::test]
    async fn an_address_that_guesses_gets_a_short_lane_and_no_hints_from_the_cache() {
        let passwords = Arc::new(Passwords::new(4));
        let (known, own) = (passwords.hash("known".into()).await, passwords.hash("own".into()).await);
        let (known, own) = (known.unwrap(), own.unwrap());
        let (user, guesser, newcomer) = (address(1), address(2), address(3));
        assert_eq!(passwords.verify(&known, "known", user).await, Ok(true));
        assert_eq!(passwords.verify(&own, "own", guesser).await, Ok(true));
        let guesses: Vec<String> = (0..200).map(|guess| guess.to_string()).collect();
        let burst = join_all(guesses.iter().map(|guess| passwords.verify(&known, guess, guesser))).await;
        assert!(
            burst.contains(&Ok(false)) && burst.contains(&Err(HashError::QueueFull)),
            "queued guesses are rejected too"
        );
        // No hash finishes from here on.
        passwords.queue.threads.forget_permits(2);
        let at_once =
            |hash: &[u8], password: &str, from| passwords.verify(hash, password, from).now_or_never();
        let queued = (0..100).filter(|guess| at_once(&known, &guess.to_string(), guesser).is_none()).count();
        assert_eq!(queued, queue::GUESSES);
        assert_eq!(at_once(&known, "known", guesser), Some(Err(HashError::QueueFull)));
        assert_eq!(at_once(&own, "own", guesser), Some(Ok(true)));
        assert_eq!(at_once(&known, "known", user), Some(Ok(true)));
        assert_eq!(at_once(&known, "known", newcomer), Some(Ok(true)));
        assert_eq!(at_once(&known, "new", newcomer), None, "it is queued");
    }
}
