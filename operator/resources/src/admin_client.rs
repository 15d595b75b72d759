//! Calls to members over `outrigger.v1.Admin`: one lazily opened channel per member, a deadline per call, typed errors.
//!
//! Every call uses mutual TLS and checks that the certificate names the expected member. Nothing here decides or retries: the next pass
//! observes the cluster again and decides anew.

pub mod auth;
mod leader;

use std::collections::HashMap;
use std::error::Error;
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures::Stream;
use hyper_util::rt::TokioIo;
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_proto::v1::direct_singleton_request::Directive;
use outrigger_proto::v1::{
    AbandonRequest, AdmitRequest, DirectSingletonRequest, FormRequest, FoundRequest, RestoreRequest,
    ScrubRequest, SingletonRequest, SingletonResponse, StagePreviousRequest, StageRequest, Staged,
    StatusRequest, StatusResponse, TransferRequest,
};
use outrigger_tls::{ClientStream as TlsStream, ConnectError, Ends, Expected};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Request, Status};

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The address cannot be dialled at all.
    #[error("{address:?} is not an address of a member: host:port is expected")]
    Address {
        /// What was given.
        address: String,
        /// What is wrong with it.
        #[source]
        source: tonic::transport::Error,
    },
    /// Nobody answers there, or the connection broke. Retryable.
    #[error("{call} to {address}: unreachable")]
    Unreachable {
        /// The call.
        call: &'static str,
        /// The address that was called.
        address: String,
        /// The transport's words.
        #[source]
        source: Box<Status>,
    },
    /// The TLS handshake failed: another member answers there, or it does not trust our certificate.
    #[error("{call} to {address}: {problem}")]
    Unbelieved {
        /// The call.
        call: &'static str,
        /// The address that was called.
        address: String,
        /// The handshake's error.
        problem: String,
    },
    /// No answer before the deadline, so that the outcome is unknown; retryable.
    #[error("{call} to {address}: no response within {after:?}")]
    TimedOut {
        /// The call.
        call: &'static str,
        /// The address that was called.
        address: String,
        /// The deadline.
        after: Duration,
    },
    /// The configuration is no longer the expected one: look again and decide anew.
    #[error("{call} to {address}: the configuration changed meanwhile: {text}")]
    StaleConfiguration {
        /// The call.
        call: &'static str,
        /// The address that was called.
        address: String,
        /// The member's error message.
        text: String,
    },
    /// The member refuses, and says why and what to do instead.
    #[error("{call} to {address} was refused: {text}")]
    Refused {
        /// The call.
        call: &'static str,
        /// The address that was called.
        address: String,
        /// The member's words.
        text: String,
    },
    /// The member failed.
    #[error("{call} to {address} failed with {code:?}: {text}")]
    Failed {
        /// The call.
        call: &'static str,
        /// The address that was called.
        address: String,
        /// The gRPC code.
        code: Code,
        /// The member's words.
        text: String,
    },
}

/// Deadlines.
#[derive(Clone, Copy, Debug)]
pub struct Deadlines {
    /// For opening a connection.
    pub connect: Duration,
    /// For `Status`, which a member answers from memory.
    pub status: Duration,
    /// For calls that need a write to disk or a quorum.
    pub change: Duration,
    /// For calls that read or write a whole snapshot file.
    pub file: Duration,
}

impl Default for Deadlines {
    fn default() -> Self {
        Self {
            connect: Duration::from_millis(500),
            status: Duration::from_secs(1),
            change: Duration::from_secs(10),
            file: Duration::from_secs(120),
        }
    }
}

/// A member to call.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Callee {
    /// The pod that its certificate must name.
    pub pod: String,
    /// Where it listens: host:port.
    pub address: String,
}

/// Clients for the members of one cluster.
#[derive(Debug)]
pub struct AdminClients {
    deadlines: Deadlines,
    ends: Ends,
    channels: Mutex<HashMap<Callee, Channel>>,
}

impl AdminClients {
    /// Makes clients that present the certificate in `ends`.
    #[must_use]
    pub fn new(deadlines: Deadlines, ends: Ends) -> Self {
        Self { deadlines, ends, channels: Mutex::default() }
    }

    /// Asks a member for its status.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn status(&self, at: &Callee) -> Result<StatusResponse, AdminError> {
        let Deadlines { connect, status: deadline, .. } = self.deadlines;
        let call = Call { name: "Status", address: &at.address, connect, deadline };
        let mut client = self.client(at)?;
        call.finish(client.status(call.request(StatusRequest {}))).await
    }

    /// Makes a member with an empty disk the founder of a new cluster.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn found(&self, at: &Callee, request: FoundRequest) -> Result<(), AdminError> {
        let call = self.change("Found", at);
        let mut client = self.client(at)?;
        call.finish(client.found(call.request(request))).await.map(drop)
    }

    /// Makes a member with an empty disk the founder of a restored cluster, which begins with its staged file if the request names one.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn restore(&self, at: &Callee, request: RestoreRequest) -> Result<(), AdminError> {
        // The member reads and writes all keys before it answers.
        let call = self.long("Restore", at);
        let mut client = self.client(at)?;
        call.finish(client.restore(call.request(request))).await.map(drop)
    }

    /// Gives an empty disk a snapshot file; `parts` begin with the message that says what comes.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn stage(
        &self,
        at: &Callee,
        parts: impl Stream<Item = StageRequest> + Send + 'static,
    ) -> Result<Option<Staged>, AdminError> {
        let call = self.long("Stage", at);
        let mut client = self.client(at)?;
        call.finish(client.stage(call.request(parts))).await.map(|answer| answer.staged)
    }

    /// Has an empty disk stage the retired cluster's data on its volume.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn stage_previous(&self, at: &Callee, request: StagePreviousRequest) -> Result<(), AdminError> {
        let call = self.long("StagePrevious", at);
        let mut client = self.client(at)?;
        call.finish(client.stage_previous(call.request(request))).await.map(drop)
    }

    /// Has an empty disk drop its staged file.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn unstage(&self, at: &Callee, member_id: u64) -> Result<(), AdminError> {
        let nothing = StageRequest { member_id, ..StageRequest::default() };
        self.stage(at, futures::stream::iter([nothing])).await.map(drop)
    }

    /// Asks the leader to propose the entry after which clients are served.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn form(&self, at: &Callee, request: FormRequest) -> Result<(), AdminError> {
        let call = self.change("Form", at);
        let mut client = self.client(at)?;
        call.finish(client.form(call.request(request))).await.map(drop)
    }

    /// Makes a member forget a cluster that was never formed.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn abandon(&self, at: &Callee, request: AbandonRequest) -> Result<(), AdminError> {
        let call = self.change("Abandon", at);
        let mut client = self.client(at)?;
        call.finish(client.abandon(call.request(request))).await.map(drop)
    }

    /// Replaces the roster: the names that may be members.
    ///
    /// # Errors
    /// See [`AdminError`]; [`AdminError::StaleConfiguration`] when the expected configuration index is stale.
    pub async fn admit(&self, at: &Callee, request: AdmitRequest) -> Result<(), AdminError> {
        let call = self.change("Admit", at);
        let mut client = self.client(at)?;
        call.finish(client.admit(call.request(request))).await.map(drop)
    }

    /// Moves the leadership.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn transfer(&self, at: &Callee, request: TransferRequest) -> Result<(), AdminError> {
        let call = self.change("Transfer", at);
        let mut client = self.client(at)?;
        call.finish(client.transfer(call.request(request))).await.map(drop)
    }

    /// Starts a scrub.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn scrub(&self, at: &Callee) -> Result<(), AdminError> {
        let call = self.change("Scrub", at);
        let mut client = self.client(at)?;
        call.finish(client.scrub(call.request(ScrubRequest {}))).await.map(drop)
    }

    /// Lists the candidates of `spec.singleton`.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn singleton(&self, at: &Callee, cluster_id: u64) -> Result<SingletonResponse, AdminError> {
        let Deadlines { connect, status: deadline, .. } = self.deadlines;
        let call = Call { name: "Singleton", address: &at.address, connect, deadline };
        let mut client = self.client(at)?;
        call.finish(client.singleton(call.request(SingletonRequest { cluster_id }))).await
    }

    /// Asks the wrapper in a member's pod about the program's files. The response is its report, as JSON.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn singleton_files(&self, at: &Callee, cluster_id: u64) -> Result<Vec<u8>, AdminError> {
        let Deadlines { connect, status: deadline, .. } = self.deadlines;
        let call = Call { name: "SingletonFiles", address: &at.address, connect, deadline };
        let mut client = self.client(at)?;
        let response =
            call.finish(client.singleton_files(call.request(SingletonRequest { cluster_id }))).await?;
        Ok(response.report.to_vec())
    }

    /// Passes a directive to the wrapper in a member's pod.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn direct_singleton(&self, at: &Callee, directive: Directive) -> Result<(), AdminError> {
        let call = self.change("DirectSingleton", at);
        let request = DirectSingletonRequest { directive: Some(directive) };
        let mut client = self.client(at)?;
        call.finish(client.direct_singleton(call.request(request))).await.map(drop)
    }

    fn change<'a>(&self, name: &'static str, at: &'a Callee) -> Call<'a> {
        let Deadlines { connect, change: deadline, .. } = self.deadlines;
        Call { name, address: &at.address, connect, deadline }
    }

    fn long<'a>(&self, name: &'static str, at: &'a Callee) -> Call<'a> {
        let Deadlines { connect, file: deadline, .. } = self.deadlines;
        Call { name, address: &at.address, connect, deadline }
    }

    fn client(&self, at: &Callee) -> Result<AdminClient<Channel>, AdminError> {
        self.channel(at).map(AdminClient::new)
    }

    fn channel(&self, at: &Callee) -> Result<Channel, AdminError> {
        let mut channels = self.lock();
        if let Some(channel) = channels.get(at) {
            return Ok(channel.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{}", at.address))
            .map_err(|source| AdminError::Address { address: at.address.clone(), source })?
            .connect_timeout(self.deadlines.connect);
        // A recreated pod has a new address: drop the channel to the old one.
        channels.retain(|other, _| other.pod != at.pod);
        let (ends, callee) = (self.ends.clone(), at.clone());
        let connector = tower::service_fn(move |_: Uri| connect(ends.clone(), callee.clone()));
        // Lazily: a member that is not up yet is the normal case, and the channel reconnects by itself.
        let channel = endpoint.connect_with_connector_lazy(connector);
        channels.insert(at.clone(), channel.clone());
        Ok(channel)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<Callee, Channel>> {
        // The map is consistent even after a panic: each change of it is a single call.
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn connect(
    ends: Ends,
    at: Callee,
) -> Result<TokioIo<TlsStream<TcpStream>>, Box<dyn Error + Send + Sync>> {
    let socket = TcpStream::connect(&at.address).await?;
    socket.set_nodelay(true)?;
    Ok(TokioIo::new(ends.connect(socket, Expected::Member(&at.pod)).await?))
}

/// Finds an error of type `E` for which `is_it` holds among the causes of `status`.
fn cause<E: Error + 'static>(status: &Status, is_it: impl Fn(&E) -> bool) -> Option<&E> {
    let mut cause = status.source();
    while let Some(error) = cause {
        if let Some(found) = error.downcast_ref::<E>().filter(|found| is_it(found)) {
            return Some(found);
        }
        cause = error.source();
    }
    None
}

#[derive(Clone, Copy, Debug)]
struct Call<'a> {
    name: &'static str,
    address: &'a str,
    connect: Duration,
    deadline: Duration,
}

impl Call<'_> {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(self.deadline);
        request
    }

    /// Waits for the whole answer: tonic's own timeout covers only the headers, and a process may stop behind them.
    async fn finish<T>(
        &self,
        answer: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, AdminError> {
        let answer = tokio::time::timeout(self.connect + self.deadline, answer).await;
        let answer =
            answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no complete response in time")));
        answer.map(tonic::Response::into_inner).map_err(|status| self.error(status))
    }

    fn error(&self, status: Status) -> AdminError {
        let (call, address) = (self.name, self.address.to_owned());
        if let Some(refused) = cause::<ConnectError>(&status, |_| true) {
            return AdminError::Unbelieved { call, address, problem: refused.to_string() };
        }
        // A stopped process: its kernel accepts the connection, but nobody answers the TLS handshake.
        if cause::<io::Error>(&status, |error| error.kind() == io::ErrorKind::TimedOut).is_some() {
            return AdminError::TimedOut { call, address, after: self.connect };
        }
        let text = status.message().to_owned();
        match status.code() {
            Code::DeadlineExceeded | Code::Cancelled => {
                AdminError::TimedOut { call, address, after: self.deadline }
            }
            Code::Unavailable | Code::Unknown => {
                AdminError::Unreachable { call, address, source: Box::new(status) }
            }
            Code::Aborted => AdminError::StaleConfiguration { call, address, text },
            Code::FailedPrecondition
            | Code::InvalidArgument
            | Code::AlreadyExists
            | Code::NotFound
            | Code::PermissionDenied
            | Code::Unauthenticated
            | Code::ResourceExhausted => AdminError::Refused { call, address, text },
            code @ (Code::Ok | Code::OutOfRange | Code::Unimplemented | Code::Internal | Code::DataLoss) => {
                AdminError::Failed { call, address, code, text }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use outrigger_tls::{Cluster, Material};
    use tokio::net::TcpListener;

    use super::*;
    use crate::certificates::{Certificates, Lifetimes, Subjects, issued, operators_ends, pem, renew};

    fn call() -> Call<'static> {
        let (connect, deadline) = (Duration::from_millis(500), Duration::from_secs(1));
        Call { name: "Admit", address: "127.0.1.1:2380", connect, deadline }
    }

    #[test]
    fn codes_become_kinds_that_say_what_to_do() {
        let kind = |code| call().error(Status::new(code, "the text"));
        assert!(matches!(kind(Code::Aborted), AdminError::StaleConfiguration { .. }));
        assert!(matches!(kind(Code::FailedPrecondition), AdminError::Refused { .. }));
        assert!(matches!(kind(Code::Unavailable), AdminError::Unreachable { .. }));
        assert!(matches!(kind(Code::DeadlineExceeded), AdminError::TimedOut { .. }));
        assert!(matches!(kind(Code::Internal), AdminError::Failed { .. }));
        let text = kind(Code::FailedPrecondition).to_string();
        assert_eq!(text, "Admit to 127.0.1.1:2380 was refused: the text");
    }

    fn certificates() -> Certificates {
        let cluster = Cluster { namespace: "shop".into(), name: "orders".into() };
        let pods = ["orders-0".to_owned()];
        let subjects = Subjects { cluster: &cluster, pods: &pods, zone: "orders-peers" };
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs();
        let now = i64::try_from(now).unwrap();
        renew(&Certificates::default(), subjects, now, Lifetimes::default()).unwrap()
    }

    fn clients(certificates: &Certificates, deadlines: Deadlines) -> AdminClients {
        AdminClients::new(deadlines, operators_ends(certificates).unwrap())
    }

    fn callee(pod: &str, address: &str) -> Callee {
        Callee { pod: pod.into(), address: address.into() }
    }

    #[tokio::test]
    async fn an_answer_that_does_not_end_times_out() {
        let never = std::future::pending::<Result<tonic::Response<()>, Status>>();
        assert!(matches!(call().finish(never).await, Err(AdminError::TimedOut { .. })));
    }

    #[tokio::test]
    async fn an_address_where_nobody_listens_is_unreachable_or_times_out() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);
        let clients = clients(&certificates(), Deadlines::default());
        let error = clients.status(&callee("orders-0", &address)).await.unwrap_err();
        assert!(matches!(error, AdminError::Unreachable { .. }), "{error}");
    }

    #[tokio::test]
    async fn a_member_that_accepts_and_says_nothing_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let deadlines = Deadlines { connect: Duration::from_millis(50), ..Deadlines::default() };
        let clients = clients(&certificates(), deadlines);
        let error = clients.status(&callee("orders-0", &address)).await.unwrap_err();
        assert!(matches!(error, AdminError::TimedOut { .. }), "{error:?}");
        drop(listener);
    }

    #[tokio::test]
    async fn whoever_is_not_the_member_that_is_meant_is_told_so_and_asked_nothing() {
        let certificates = certificates();
        let bundle = &certificates.members["ca.crt"];
        let own = issued(&certificates.members, "orders-0").unwrap();
        let ends = Ends::new(std::sync::Arc::new(Material::read(&pem(&own, bundle)).unwrap())).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move {
            let (socket, _) = listener.accept().await.unwrap();
            ends.accept(socket).await.unwrap().1.to_string()
        });
        let clients = clients(&certificates, Deadlines::default());
        let error = clients.status(&callee("orders-1", &address)).await.unwrap_err();
        let text = error.to_string();
        assert!(matches!(error, AdminError::Unbelieved { .. }), "{error:?}");
        assert!(
            text.contains("outrigger://shop/orders/member/orders-0's, and the member orders-1 is meant"),
            "{text}"
        );
        assert_eq!(server.await.unwrap(), "outrigger://shop/orders/operator");
    }

    #[tokio::test]
    async fn a_text_that_is_no_address_is_said() {
        let clients = clients(&certificates(), Deadlines::default());
        let error = clients.status(&callee("orders-0", "not an address")).await.unwrap_err();
        assert!(matches!(error, AdminError::Address { .. }), "{error}");
    }
}
