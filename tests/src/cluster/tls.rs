//! Mutual TLS on the peer port, and TLS on the client port.
//!
//! Admin calls of the harness go through a local proxy that presents the operator's current certificate. The same
//! reconnecting plaintext clients therefore work with and without TLS, and across a CA rotation.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;
use hyper_util::rt::TokioIo;
use outrigger_tls::{Ends, Expected, Who};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint, Uri};

use super::{Cluster, ClusterMember, STEP};
use crate::client_pki::ClientPki;
use crate::pki::Pki;

/// The file name of the operator's certificate and key, without the extension.
pub const OPERATOR: &str = "operator";

impl Cluster {
    /// Creates a CA and certificates, which the current members use from their next start.
    ///
    /// # Errors
    /// When the files cannot be written, or no port is free.
    pub async fn enable_tls(&mut self) -> Result<Arc<Pki>> {
        let pki = Arc::new(Pki::new(&self.folder.join("tls"), &format!("shop/{}", self.name))?);
        self.issue_certificates(&pki)?;
        for member in &mut self.members {
            member.tls = Some(PeerTls::start(member.peer(), Arc::clone(&pki)).await?);
        }
        Ok(pki)
    }

    /// Turns on client TLS for the current members from their next start, and issues a client certificate for `root`.
    ///
    /// # Errors
    /// When the files cannot be written.
    pub fn enable_client_tls(&mut self) -> Result<Arc<ClientPki>> {
        let pki = Arc::new(ClientPki::new(&self.folder.join("client-tls"))?);
        pki.issue_server(&self.client_names())?;
        pki.issue_client("root")?;
        for member in &mut self.members {
            member.client_pki = Some(Arc::clone(&pki));
        }
        Ok(pki)
    }

    /// The IP addresses and DNS names of all members, for a server certificate.
    #[must_use]
    pub fn client_names(&self) -> Vec<String> {
        self.members.iter().flat_map(|member| [member.address.to_string(), self.host(member)]).collect()
    }

    /// Issues the certificates of all members and of the operator from this CA.
    ///
    /// # Errors
    /// When the files cannot be written.
    pub fn issue_certificates(&self, ca: &Pki) -> Result<()> {
        for member in &self.members {
            ca.issue(&member.name, Who::Member(member.name.clone()), &[self.host(member)])?;
        }
        ca.issue(OPERATOR, Who::Operator, &[])
    }
}

impl ClusterMember {
    /// Opens one connection to the peer port with the certificate of `ends`. The channel does not reconnect.
    ///
    /// # Errors
    /// When the member cannot be reached, or the handshake fails.
    pub async fn connect_as(&self, ends: &Ends) -> Result<Channel> {
        let connect = async {
            let socket = TcpStream::connect(self.peer()).await?;
            socket.set_nodelay(true)?;
            let mut stream = Some(TokioIo::new(ends.connect(socket, Expected::AnyMember).await?));
            let connector = tower::service_fn(move |_: Uri| {
                std::future::ready(stream.take().ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)))
            });
            let endpoint = Endpoint::from_shared(format!("http://{}", self.peer()))?;
            anyhow::Ok(endpoint.connect_with_connector(connector).await?)
        };
        tokio::time::timeout(STEP, connect).await?
    }
}

/// The certificate folder of a member, and the proxy to its peer port, which stops listening on drop.
#[derive(Debug)]
pub(super) struct PeerTls {
    pub(super) folder: PathBuf,
    pub(super) proxy: SocketAddr,
    _listening: JoinSet<()>,
}

impl PeerTls {
    async fn start(peer: SocketAddr, pki: Arc<Pki>) -> Result<Self> {
        let listener = TcpListener::bind((peer.ip(), 0)).await?;
        let (folder, proxy) = (pki.folder.clone(), listener.local_addr()?);
        let mut listening = JoinSet::new();
        listening.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                // A failure closes the connection, which fails the client's call.
                tokio::spawn(forward(client, peer, Arc::clone(&pki)));
            }
        });
        Ok(Self { folder, proxy, _listening: listening })
    }
}

async fn forward(mut client: TcpStream, peer: SocketAddr, pki: Arc<Pki>) -> Result<()> {
    let (ends, socket) = (pki.ends(OPERATOR)?, TcpStream::connect(peer).await?);
    client.set_nodelay(true)?;
    socket.set_nodelay(true)?;
    let mut member = ends.connect(socket, Expected::AnyMember).await?;
    tokio::io::copy_bidirectional(&mut client, &mut member).await?;
    Ok(())
}
