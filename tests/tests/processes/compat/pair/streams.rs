//! A stream that is open to both servers at once.

use std::time::Duration;

use bytes::Bytes;
use outrigger_tests::compat::protocol;
use outrigger_tests::compat::script::Step;
use prost_reflect::MethodDescriptor;

use super::server::{Received, Stream};
use super::{Difference, watches};

/// Time given to the servers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    /// After this time without a new message nothing more is expected.
    quiet: Duration,
    /// Time for what one server has sent to come from the other, too.
    same: Duration,
}

impl Patience {
    pub(super) const SHORT: Self = Self { quiet: Duration::from_millis(10), same: Duration::from_secs(1) };
    /// etcd looks for watchers that are behind ten times a second.
    pub(super) const LONG: Self = Self { quiet: Duration::from_millis(250), same: Duration::from_secs(5) };
}

/// A stream to etcd and one to Outrigger, which are sent the same.
#[derive(Debug)]
pub(super) struct OpenStream {
    /// `None` over HTTP.
    pub(super) method: Option<MethodDescriptor>,
    /// The line that opened it.
    step: Step,
    streams: [Stream; 2],
    sent: [Vec<Bytes>; 2],
}

impl OpenStream {
    pub(super) fn new(step: Step, method: Option<MethodDescriptor>, streams: [Stream; 2]) -> Self {
        Self { method, step, streams, sent: [Vec::new(), Vec::new()] }
    }

    /// Sends the message that each server gets, and waits for the answers, if there are to be any.
    ///
    /// # Errors
    /// With the difference that is there already.
    pub(super) async fn send(&mut self, messages: [Bytes; 2], patience: Patience) -> Result<(), Difference> {
        self.settle(patience).await?;
        let had = self.streams[0].received().messages.len();
        for ((stream, sent), message) in self.streams.iter_mut().zip(&mut self.sent).zip(messages) {
            stream.send(message.clone()).await;
            sent.push(message);
        }
        let is_watch = self.method.as_ref().is_some_and(|method| method.name() == "Watch");
        for (stream, sent) in self.streams.iter_mut().zip(&self.sent) {
            let answered = |received: &Received| {
                let count = received.messages.len();
                received.end.is_some()
                    || if is_watch { watches::is_answered(sent, received) } else { None }
                        .unwrap_or(count > had)
            };
            // Without an answer, this goes on to the comparison, which waits for one where the other server has sent it.
            stream.wait(patience.quiet * 5, answered).await;
        }
        Ok(())
    }

    /// Waits until both HTTP responses have a head and a first message, so that a watch exists before the next step.
    ///
    /// Then waits until they are the same. etcd sends past events later, and would group them with those of the next step.
    ///
    /// # Errors
    /// With the difference that remains.
    pub(super) async fn started(&mut self, patience: Patience) -> Result<(), Difference> {
        for stream in &mut self.streams {
            stream
                .wait(patience.same, |received| received.end.is_some() || received.messages.len() > 1)
                .await;
        }
        if self.step.differs.is_some() { Ok(()) } else { self.settle(patience).await }
    }

    /// Says to both that nothing more will be sent.
    ///
    /// # Errors
    /// With the difference that is there already.
    pub(super) async fn end(&mut self, patience: Patience) -> Result<(), Difference> {
        self.settle(patience).await?;
        self.streams.iter_mut().for_each(Stream::end);
        if self.is_observer() {
            // The call starts only now, and would miss the current leader if the next step came first.
            // An election without a leader sends no response.
            for stream in &mut self.streams {
                stream.wait(patience.quiet * 5, |received| !received.messages.is_empty()).await;
            }
        }
        Ok(())
    }

    /// Whether this stream observes an election.
    pub(super) fn is_observer(&self) -> bool {
        self.method.as_ref().is_some_and(|method| method.name() == "Observe")
    }

    /// What is not as it should be at the end of a case.
    pub(super) async fn compare(&mut self, patience: Patience) -> Option<Difference> {
        if self.step.differs.is_none() {
            return self.settle(patience).await.err();
        }
        self.wait(patience.quiet).await;
        Difference::between(&self.step, self.texts())
    }

    /// Waits until both have answered the same and send nothing more.
    pub(super) async fn settle(&mut self, patience: Patience) -> Result<(), Difference> {
        loop {
            let texts = self.texts();
            let is_same = texts[0] == texts[1];
            let more = self.wait(if is_same { patience.quiet } else { patience.same }).await;
            if !more && (is_same || self.step.differs.is_some()) {
                return Ok(());
            } else if !more {
                return Difference::between(&self.step, texts).map_or(Ok(()), Err);
            }
        }
    }

    /// Waits for a new message of either; says whether one came.
    async fn wait(&mut self, within: Duration) -> bool {
        let [etcd, here] = &mut self.streams;
        tokio::select! {
            () = etcd.changed() => true,
            () = here.changed() => true,
            () = tokio::time::sleep(within) => false,
        }
    }

    fn texts(&self) -> [String; 2] {
        let [to_etcd, to_here] = &self.sent;
        let [etcd, here] = self.streams.each_ref().map(Stream::received);
        [self.text(to_etcd, &etcd), self.text(to_here, &here)]
    }

    fn text(&self, sent: &[Bytes], received: &Received) -> String {
        let messages = received.messages.iter();
        let text = match &self.method {
            Some(method) if method.name() == "Watch" => watches::text(&method.output(), sent, received),
            Some(method) => messages
                .map(|message| protocol::text(method.output(), message))
                .collect::<Vec<_>>()
                .join("\n"),
            None => messages.map(|message| String::from_utf8_lossy(message)).collect::<Vec<_>>().join("\n"),
        };
        match &received.end {
            Some(end) => format!("{text}\n# then {end:?}"),
            None => text,
        }
    }
}
