use std::io::ErrorKind;
use std::net::Ipv4Addr;

use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{mpsc, oneshot};

use super::*;

/// Hands each wait to the test, or lets all pass once the test has dropped its end.
struct Manual(mpsc::UnboundedSender<oneshot::Sender<bool>>);

impl Barrier for Manual {
    type Connection = ();

    async fn wait(&self) -> bool {
        let (sender, verdict) = oneshot::channel();
        self.0.send(sender).is_err() || verdict.await.unwrap()
    }

    fn connected(&self, _: SocketAddr, _: SocketAddr) {}

    fn warn(&self, _: &str) {}
}

struct Setup {
    gate: SocketAddr,
    /// It is bound, and does not listen yet.
    program: TcpSocket,
    waits: mpsc::UnboundedReceiver<oneshot::Sender<bool>>,
}

fn start() -> Setup {
    let program = TcpSocket::new_v4().unwrap();
    // The kernel connects to this address from another one, 127.0.0.1.
    let ip = Ipv4Addr::new(127, 0, 0, 2);
    program.bind((ip, 0).into()).unwrap();
    let outer = Address { ip: Some(ip.into()), port: 0 };
    let inner = Address { ip: None, port: program.local_addr().unwrap().port() };
    let listener = Route { outer, inner }.listen().unwrap();
    let gate = listener.socket.local_addr().unwrap();
    let (barrier, waits) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let is_draining = watch::Sender::new(false);
        serve(vec![listener], Manual(barrier), is_draining.subscribe()).await
    });
    Setup { gate, program, waits }
}

async fn pair(gate: SocketAddr, program: &TcpListener) -> (TcpStream, TcpStream) {
    (TcpStream::connect(gate).await.unwrap(), program.accept().await.unwrap().0)
}

#[tokio::test]
async fn bytes_and_the_end_pass_only_after_the_barrier_and_a_refusal_resets() {
    let Setup { gate, program, waits } = start();
    let (program, mut waits) = (program.listen(8).unwrap(), waits);
    let (mut client, mut server) = pair(gate, &program).await;
    server.write_u8(7).await.unwrap();
    let wait = waits.recv().await.unwrap();
    assert_eq!(client.try_read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
    wait.send(true).unwrap();
    assert_eq!(client.read_u8().await.unwrap(), 7);
    server.shutdown().await.unwrap();
    waits.recv().await.unwrap().send(false).unwrap();
    assert_eq!(client.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn a_reset_stays_a_reset_and_an_end_stays_an_end_in_both_directions() {
    let Setup { gate, program, waits } = start();
    drop(waits);
    let program = program.listen(8).unwrap();
    for (is_reset, is_from_client) in [(true, true), (true, false), (false, true), (false, false)] {
        let (client, server) = pair(gate, &program).await;
        let (mut sender, mut receiver) = if is_from_client { (client, server) } else { (server, client) };
        sender.write_u8(1).await.unwrap();
        assert_eq!(receiver.read_u8().await.unwrap(), 1);
        SockRef::from(&sender).set_linger(is_reset.then_some(Duration::ZERO)).unwrap();
        drop(sender);
        let expected = if is_reset { ErrorKind::ConnectionReset } else { ErrorKind::UnexpectedEof };
        assert_eq!(receiver.read_u8().await.unwrap_err().kind(), expected, "{is_reset} {is_from_client}");
    }
}

#[tokio::test]
async fn a_client_waits_while_the_program_starts() {
    let Setup { gate, program, waits: _waits } = start();
    let mut client = TcpStream::connect(gate).await.unwrap();
    client.write_u8(5).await.unwrap();
    assert!(timeout(Duration::from_millis(50), client.read_u8()).await.is_err(), "the client was reset");
    let (mut server, _) = program.listen(8).unwrap().accept().await.unwrap();
    assert_eq!(server.read_u8().await.unwrap(), 5);
}

#[tokio::test]
async fn connections_that_follow_each_other_share_a_few_local_ports() {
    let Setup { gate, program, waits } = start();
    drop(waits);
    let program = program.listen(8).unwrap();
    let mut ports = std::collections::HashSet::new();
    for _ in 0..600 {
        let (client, mut server) = pair(gate, &program).await;
        ports.insert(server.peer_addr().unwrap().port());
        drop(client);
        assert_eq!(server.read_u8().await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
    }
    assert!(ports.len() < 300, "{} ports", ports.len());
}
