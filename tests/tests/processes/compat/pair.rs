//! One script to the real etcd and to Outrigger, and every answer compared, field by field.
//!
//! Both begin each case at the same revision, without keys and with nothing left to compact, so revisions are compared too.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join;
use outrigger_proto::Message as _;
use outrigger_proto::etcdserverpb::{
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseStatus, PutResponse, ResponseHeader,
};
use outrigger_tests::compat::protocol;
use outrigger_tests::compat::script::{self, Action, Case, Places, Step};
use prost_reflect::MethodDescriptor;

use self::server::{Received, Server};
use self::streams::{OpenStream, Patience};

mod http;
pub(crate) mod server;
mod streams;
mod users;
mod watches;

/// Time for what a script waits for; both servers grant leases of at least two seconds.
const WITHIN: Duration = Duration::from_secs(30);

/// An answer that is not etcd's, or that is although it was said to differ.
#[derive(Clone, Debug)]
pub(crate) struct Difference {
    /// The line of the script.
    pub(crate) step: String,
    /// What etcd answered.
    pub(crate) etcd: String,
    /// What Outrigger answered.
    pub(crate) here: String,
}

impl Difference {
    /// The difference between two answers to a step, unless they are as the step says.
    fn between(step: &Step, [etcd, here]: [String; 2]) -> Option<Self> {
        let is_expected = (etcd == here) == step.differs.is_none();
        (!is_expected).then(|| Self { step: step.to_string(), etcd, here })
    }
}

impl fmt::Display for Difference {
    /// Leaves out the lines that both answers begin and end with, but for two.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:.2000}", self.step)?;
        if self.etcd == self.here {
            return writeln!(f, "  was said to differ, and both answer\n{:.2000}", self.etcd);
        }
        let [etcd, here]: [Vec<&str>; 2] = [&self.etcd, &self.here].map(|text| text.lines().collect());
        let same = |(one, other): &(&&str, &&str)| one == other;
        let before = etcd.iter().zip(&here).take_while(same).count();
        let least = etcd.len().min(here.len()) - before;
        let after = etcd.iter().rev().zip(here.iter().rev()).take(least).take_while(same).count();
        for (name, lines) in [("etcd", etcd), ("here", here)] {
            writeln!(f, "  {name}:")?;
            let until = (lines.len() - after + 2).min(lines.len());
            let shown = lines.iter().take(until).skip(before.saturating_sub(2));
            shown.take(40).try_for_each(|line| writeln!(f, "    {line:.300}"))?;
        }
        Ok(())
    }
}

/// A server, and the id of the member that answers there.
#[derive(Clone, Debug)]
struct Side {
    server: Server,
    member: u64,
    /// The tokens of the current case, by user.
    tokens: BTreeMap<String, String>,
}

impl Side {
    /// Sets the header of the next requests, and logs in if it needs a new token.
    async fn set_header(&mut self, header: &str) -> Result<()> {
        self.server.header = None;
        if let Some((start, user)) = header.split_once('$') {
            let token = match self.tokens.get(user) {
                Some(token) => token.clone(),
                None => users::log_in(&self.server, user).await?,
            };
            self.server.header = Some(format!("{start}{token}"));
            self.tokens.insert(user.to_owned(), token);
        } else if !header.is_empty() {
            self.server.header = Some(header.to_owned());
        }
        Ok(())
    }

    fn fill(&self, text: &str, base: i64) -> Result<String> {
        script::fill(text, &Places { base, member: self.member, call: 0 })
    }
}

/// The state of a running case.
#[derive(Debug)]
struct Attempt {
    /// The revision at its start.
    base: i64,
    patience: Patience,
    streams: BTreeMap<String, OpenStream>,
    differences: Vec<Difference>,
}

impl Attempt {
    fn stream(&mut self, name: &str) -> Result<&mut OpenStream> {
        self.streams.get_mut(name).with_context(|| format!("no stream {name} is open"))
    }
}

/// The real etcd, and Outrigger.
#[derive(Clone, Debug)]
pub(crate) struct Pair {
    sides: [Side; 2],
}

impl Pair {
    /// The members at these addresses.
    ///
    /// # Errors
    /// When one does not answer.
    pub(crate) async fn at(etcd: SocketAddr, here: SocketAddr) -> Result<Self> {
        let side = async |address| {
            let server = Server::at(address)?;
            let member = put(&server).await?.member_id;
            Ok::<_, anyhow::Error>(Side { server, member, tokens: BTreeMap::new() })
        };
        let (etcd, here) = try_join(side(etcd), side(here)).await?;
        Ok(Self { sides: [etcd, here] })
    }

    /// Runs a case, and returns what was not as it should be.
    ///
    /// A difference in a stream counts only if it is there again when both servers get more time.
    ///
    /// # Errors
    /// When a server does not answer, or a line of the case has no meaning.
    pub(crate) async fn run(&self, case: &Case) -> Result<Vec<Difference>> {
        let found = self.attempt(case, Patience::SHORT).await?;
        let has_streams = case
            .steps
            .iter()
            .any(|step| matches!(step.action, Action::Open { .. } | Action::Http { stream: Some(_), .. }));
        if found.is_empty() || !has_streams { Ok(found) } else { self.attempt(case, Patience::LONG).await }
    }

    async fn attempt(&self, case: &Case, patience: Patience) -> Result<Vec<Difference>> {
        let base = self.level().await.context("bringing both servers to the same revision")?;
        let mut attempt = Attempt { base, patience, streams: BTreeMap::new(), differences: Vec::new() };
        // Headers and tokens end with this copy.
        let mut pair = self.clone();
        for step in &case.steps {
            let outcome =
                pair.step(step, &mut attempt).await.with_context(|| format!("{:.500}", step.to_string()))?;
            // Once a stream differs, what follows on it says nothing more.
            if let Err(difference) = outcome {
                attempt.differences.push(difference);
                attempt.streams.clear();
                break;
            }
        }
        for mut stream in attempt.streams.into_values() {
            attempt.differences.extend(stream.compare(patience).await);
        }
        if ["Auth/", "/auth/"].iter().any(|service| case.to_string().contains(service)) {
            let [etcd, here] = &self.sides;
            try_join(users::remove_all(&etcd.server), users::remove_all(&here.server)).await?;
        }
        Ok(attempt.differences)
    }

    /// Runs one step. The inner error is a difference in a stream.
    async fn step(&mut self, step: &Step, attempt: &mut Attempt) -> Result<Result<(), Difference>> {
        let (base, patience) = (attempt.base, attempt.patience);
        let [etcd, here] = &self.sides;
        match &step.action {
            Action::Call { method, message, times } => {
                let method = protocol::method(method)?;
                // A compaction cancels the watchers that are still catching up, which would depend on timing.
                // So would the revisions that an observer reports while it is catching up.
                let compacts = method.name() == "Compact";
                for stream in attempt.streams.values_mut().filter(|stream| compacts || stream.is_observer()) {
                    attempt.differences.extend(stream.settle(patience).await.err());
                }
                for call in 0..*times {
                    let answers = self.call(&method, message, (base, call)).await?;
                    attempt.differences.extend(Difference::between(step, answers));
                }
            }
            Action::Open { stream, method } => {
                let method = protocol::method(method)?;
                let path = protocol::path(&method)?;
                let streams = [etcd.server.open(path.clone()), here.server.open(path)];
                attempt.streams.insert(stream.clone(), OpenStream::new(step.clone(), Some(method), streams));
            }
            Action::Send { stream, message } => {
                let stream = attempt.stream(stream)?;
                let method =
                    stream.method.as_ref().context("an HTTP request has its whole body in one line")?;
                let messages = self.encode(method, message, (base, 0))?;
                return Ok(stream.send(messages, patience).await);
            }
            Action::End { stream } => return Ok(attempt.stream(stream)?.end(patience).await),
            Action::Leave { stream } => drop(attempt.streams.remove(stream)),
            Action::Key { key, exists } => {
                let message = format!("key: \"{key}\" count_only: true");
                let is_so = |answer: &String| answer.contains("count: 1") == *exists;
                self.until("KV/Range", &message, is_so).await?;
            }
            Action::Expired { lease } => {
                let has_ended = |answer: &String| !answer.contains("grantedTTL");
                self.until("Lease/LeaseTimeToLive", &format!("ID: {lease}"), has_ended).await?;
            }
            Action::Http { stream: None, request } => {
                let (to_etcd, to_here) = (etcd.fill(request, base)?, here.fill(request, base)?);
                let responses =
                    try_join(etcd.server.call_http(&to_etcd), here.server.call_http(&to_here)).await?;
                attempt.differences.extend(Difference::between(step, responses.into()));
            }
            Action::Http { stream: Some(stream), request } => {
                let (to_etcd, to_here) = (etcd.fill(request, base)?, here.fill(request, base)?);
                let streams = [etcd.server.open_http(to_etcd), here.server.open_http(to_here)];
                let mut open = OpenStream::new(step.clone(), None, streams);
                let started = open.started(patience).await;
                attempt.streams.insert(stream.clone(), open);
                return Ok(started);
            }
            Action::With { header } => {
                for side in &mut self.sides {
                    side.set_header(header).await?;
                }
            }
        }
        Ok(Ok(()))
    }

    /// The message for each side: they differ in the members' ids only.
    fn encode(
        &self,
        method: &MethodDescriptor,
        text: &str,
        (base, call): (i64, usize),
    ) -> Result<[Bytes; 2]> {
        let encode = |side: &Side| {
            let places = Places { base, member: side.member, call };
            protocol::encode(method.input(), &script::fill(text, &places)?)
        };
        let [etcd, here] = &self.sides;
        let to_etcd = encode(etcd)?;
        Ok([to_etcd.clone(), if text.contains("$member") { encode(here)? } else { to_etcd }])
    }

    async fn call(&self, method: &MethodDescriptor, text: &str, at: (i64, usize)) -> Result<[String; 2]> {
        let [to_etcd, to_here] = self.encode(method, text, at)?;
        let path = protocol::path(method)?;
        let [etcd, here] = &self.sides;
        let answers =
            try_join(etcd.server.call(path.clone(), to_etcd), here.server.call(path, to_here)).await?;
        Ok([answer(method, &answers.0), answer(method, &answers.1)])
    }

    /// Waits until both answers to a call are as they should be.
    async fn until(&self, method: &str, message: &str, is_so: impl Fn(&String) -> bool) -> Result<()> {
        let called = protocol::method(method)?;
        let start = Instant::now();
        // Not `wait::until`, whose future is not `Send` with what this one borrows.
        while !self.call(&called, message, (0, 0)).await?.iter().all(&is_so) {
            ensure!(
                start.elapsed() < WITHIN,
                "{method} {message} is not answered as expected within {WITHIN:?}"
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Empties both servers, brings them to the same revision, compacts everything before it, and returns it.
    async fn level(&self) -> Result<i64> {
        let [etcd, here] = &self.sides;
        try_join(revoke_all(&etcd.server), revoke_all(&here.server)).await?;
        let (one, other) = try_join(put(&etcd.server), put(&here.server)).await?;
        let top = one.revision.max(other.revision);
        for (server, revision) in [(&etcd.server, one.revision), (&here.server, other.revision)] {
            for _ in revision..top {
                put(server).await?;
            }
        }
        let base = top + 1;
        for (name, text) in [
            ("KV/DeleteRange", r#"key: "\0" range_end: "\0""#.to_owned()),
            ("KV/Compact", format!("revision: {base}")),
        ] {
            let answers = self.call(&protocol::method(name)?, &text, (base, 0)).await?;
            let revision = format!("revision: {base}");
            ensure!(answers.iter().all(|answer| answer.contains(&revision)), "{name} {text}: {answers:?}");
        }
        Ok(base)
    }
}

/// Ends all leases, whose keys go with them.
async fn revoke_all(server: &Server) -> Result<()> {
    let leases = server.call(protocol::path(&protocol::method("Lease/LeaseLeases")?)?, Bytes::new()).await?;
    let revoke = protocol::path(&protocol::method("Lease/LeaseRevoke")?)?;
    for LeaseStatus { id } in LeaseLeasesResponse::decode(Bytes::from(leases.messages.concat()))?.leases {
        // One that has expired meanwhile is gone, too.
        server.call(revoke.clone(), LeaseRevokeRequest { id }.encode_to_vec().into()).await?;
    }
    Ok(())
}

/// Writes one key, which raises the revision by one.
async fn put(server: &Server) -> Result<ResponseHeader> {
    let method = protocol::method("KV/Put")?;
    let message = protocol::encode(method.input(), r#"key: "level""#)?;
    let received = server.call(protocol::path(&method)?, message).await?;
    let answer =
        received.messages.first().with_context(|| format!("a put was answered {:?}", received.end))?;
    PutResponse::decode(answer.clone())?.header.context("the answer to a put has no header")
}

/// An answer as text. The messages of a stream are joined: together they are what one message would be.
fn answer(method: &MethodDescriptor, received: &Received) -> String {
    let joined = Bytes::from(received.messages.concat());
    match &received.end {
        Some(Ok(())) => protocol::text(method.output(), &joined),
        Some(Err((code, text))) if received.messages.is_empty() => format!("{code:?}: {text}"),
        end => format!("{}\n# then {end:?}", protocol::text(method.output(), &joined)),
    }
}
