//! A scripted HTTP server on loopback, which can also act as the proxy in front of itself.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) method: String,
    pub(super) target: String,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Vec<u8>,
}

impl Request {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

#[derive(Clone, Debug)]
pub(super) enum Reply {
    Ok(Vec<u8>),
    Error(u16, &'static str),
    /// Closes the connection without a response.
    Close,
}

type Script = Box<dyn FnMut(&Request) -> Reply + Send>;

/// Runs until the test's runtime ends.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) address: SocketAddr,
    script: Arc<Mutex<Script>>,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Server {
    pub(super) async fn start(script: impl FnMut(&Request) -> Reply + Send + 'static) -> Self {
        Self::on(TcpListener::bind("127.0.0.1:0").await.unwrap(), None, script)
    }

    /// With `tls`, a connection starts with `CONNECT` and continues with TLS.
    pub(super) fn on(
        listener: TcpListener,
        tls: Option<TlsAcceptor>,
        script: impl FnMut(&Request) -> Reply + Send + 'static,
    ) -> Self {
        let script: Script = Box::new(script);
        let address = listener.local_addr().unwrap();
        let server = Self { address, script: Arc::new(Mutex::new(script)), requests: Arc::default() };
        let serving = server.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serving.clone().accept(stream, tls.clone()));
            }
        });
        server
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }

    async fn accept(self, stream: TcpStream, tls: Option<TlsAcceptor>) -> io::Result<()> {
        let Some(tls) = tls else { return self.serve(stream).await };
        let mut stream = BufReader::new(stream);
        self.read(&mut stream).await?;
        stream.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").await?;
        self.serve(tls.accept(stream).await?).await
    }

    async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let request = self.read(&mut stream).await?;
            let reply = (self.script.lock().unwrap())(&request);
            let (status, body) = match reply {
                Reply::Ok(body) => (200, body),
                Reply::Error(status, code) => (status, format!("<Error><Code>{code}</Code></Error>").into()),
                Reply::Close => return Ok(()),
            };
            let head = format!(
                "HTTP/1.1 {status} X\r\nContent-Length: {}\r\nETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\r\n",
                body.len()
            );
            stream.write_all(&[head.as_bytes(), &body].concat()).await?;
            stream.flush().await?;
        }
    }

    async fn read(&self, stream: &mut BufReader<impl AsyncRead + Unpin>) -> io::Result<Request> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let words: Vec<_> = head.splitn(3, ' ').map(ToOwned::to_owned).collect();
        let headers = head.lines().filter_map(|line| line.split_once(": "));
        let headers: BTreeMap<_, _> =
            headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
        let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
        stream.read_exact(&mut body).await?;
        let request = Request { method: words[0].clone(), target: words[1].clone(), headers, body };
        self.requests.lock().unwrap().push(request.clone());
        Ok(request)
    }
}
