use std::io::ErrorKind;
use std::net::Ipv4Addr;

use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{mpsc, oneshot};

use super::*;

const PATIENCE: Duration = Duration::from_secs(20);

/// Hands each wait to the test, or lets all pass once the test has dropped its end.
struct Manual(mpsc::UnboundedSender<oneshot::Sender<bool>>);

impl Barrier for Manual {
    type Connection = ();

    async fn wait(&self) -> bool {
        let (sender, verdict) = oneshot::channel();
        self.0.send(sender).is_err() || verdict.await.unwrap()
    }

    fn connected(&self, _: SocketAddr, _: SocketAddr) {}
}

struct Setup {
    gate: SocketAddr,
    /// It is bound, and does not listen yet.
    program: TcpSocket,
    waits: mpsc::UnboundedReceiver<oneshot::Sender<bool>>,
    host: Host,
}

struct Host {
    gate: Gate<Manual>,
    run: Run<Manual>,
    entrance: Entrance,
}

fn start() -> Setup {
    // The kernel connects to this address from another one, 127.0.0.1.
    start_at(2, 0)
}

/// A gate at 127.0.0.`host`, which passes connections to the program's `port` there.
fn start_at(host: u8, port: u16) -> Setup {
    let (program, ip) = (TcpSocket::new_v4().unwrap(), Ipv4Addr::new(127, 0, 0, host));
    program.bind((ip, port).into()).unwrap();
    let outer = Address { ip: Some(ip.into()), port: 0 };
    let inner = Address { ip: None, port: program.local_addr().unwrap().port() };
    let listener = Route { outer, inner }.listen().unwrap();
    let entrance = Entrance { gate: listener.socket.local_addr().unwrap(), program: inner.port };
    let (barrier, waits) = mpsc::unbounded_channel();
    let (gate, run) = (Gate::open(vec![listener], |_| {}).unwrap(), Run::new(Manual(barrier)));
    gate.pass_to(&run);
    Setup { gate: entrance.gate, program, waits, host: Host { gate, run, entrance } }
}

async fn until(holds: impl Fn() -> bool) {
    let polling = async {
        while !holds() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(PATIENCE, polling).await.unwrap();
}

/// A client that has sent this byte.
async fn ask(gate: SocketAddr, byte: u8) -> TcpStream {
    let mut client = TcpStream::connect(gate).await.unwrap();
    client.write_u8(byte).await.unwrap();
    client
}

/// The program's next connection, which must begin with this byte.
async fn expect(program: &TcpListener, byte: u8) -> TcpStream {
    let (mut server, _) = timeout(PATIENCE, program.accept()).await.unwrap().unwrap();
    assert_eq!(server.read_u8().await.unwrap(), byte);
    server
}

async fn is_silent(client: &mut TcpStream) -> bool {
    timeout(Duration::from_millis(50), client.read_u8()).await.is_err()
}

async fn pair(gate: SocketAddr, program: &TcpListener) -> (TcpStream, TcpStream) {
    (TcpStream::connect(gate).await.unwrap(), program.accept().await.unwrap().0)
}

#[tokio::test]
async fn bytes_and_the_end_pass_only_after_the_barrier_and_a_refusal_resets() {
    let Setup { gate, program, waits, host: _host } = start();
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
    let Setup { gate, program, waits, host: _host } = start();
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
    let Setup { gate, program, waits: _waits, host: _host } = start();
    let mut client = TcpStream::connect(gate).await.unwrap();
    client.write_u8(5).await.unwrap();
    assert!(timeout(Duration::from_millis(50), client.read_u8()).await.is_err(), "the client was reset");
    let (mut server, _) = program.listen(8).unwrap().accept().await.unwrap();
    assert_eq!(server.read_u8().await.unwrap(), 5);
}

#[tokio::test]
async fn connections_that_follow_each_other_share_a_few_local_ports() {
    let Setup { gate, program, waits, host: _host } = start();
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

#[tokio::test]
async fn in_a_handover_the_established_client_is_served_and_the_new_one_reaches_the_successors_barrier() {
    let Setup { gate, program, waits, host: old } = start();
    let mut new = start_at(3, old.entrance.program);
    let (program, successor) = (program.listen(8).unwrap(), new.program.listen(8).unwrap());
    drop(waits);
    let mut established = ask(gate, 1).await;
    let mut server = expect(&program, 1).await;
    old.gate.hold();
    let mut waiting = ask(gate, 2).await;
    assert!(old.run.is_busy());
    server.write_u8(1).await.unwrap();
    assert_eq!(established.read_u8().await.unwrap(), 1);
    until(|| !old.run.is_busy()).await;
    established.write_u8(3).await.unwrap();
    until(|| old.run.is_busy()).await;
    drop(old.run);
    assert_eq!(established.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);

    old.gate.close().await;
    assert_eq!(TcpStream::connect(gate).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
    old.gate.join(&[new.host.entrance]);
    expect(&successor, 2).await.write_u8(2).await.unwrap();
    let wait = new.waits.recv().await.unwrap();
    assert!(is_silent(&mut waiting).await && old.gate.is_busy());
    drop(new.waits);
    wait.send(true).unwrap();
    assert_eq!(waiting.read_u8().await.unwrap(), 2);
    until(|| !old.gate.is_busy()).await;
}

#[tokio::test]
async fn a_client_of_a_successor_whose_program_never_listens_returns_to_the_next_run() {
    let Setup { gate, program, waits, host: old } = start();
    let (new, program) = (start_at(3, old.entrance.program), program.listen(8).unwrap());
    drop(waits);
    old.gate.join(&[new.host.entrance]);
    let mut client = ask(gate, 1).await;
    until(|| new.host.run.is_busy()).await;
    new.host.gate.hold();
    until(|| !new.host.run.is_busy()).await;
    old.gate.pass_to(&old.run);
    new.host.gate.join(&[old.entrance]);
    expect(&program, 1).await.write_u8(1).await.unwrap();
    assert_eq!(client.read_u8().await.unwrap(), 1);
}

#[tokio::test]
async fn a_gate_joins_a_client_neither_to_itself_nor_to_another_port_of_the_program() {
    for ip in [Some(Ipv4Addr::LOCALHOST.into()), None] {
        let route = Route { outer: Address { ip, port: 0 }, inner: Address { ip: None, port: 1 } };
        let listener = route.listen().unwrap();
        let own = SocketAddr::from((Ipv4Addr::LOCALHOST, listener.socket.local_addr().unwrap().port()));
        let gate = Gate::<Manual>::open(vec![listener], |_| {}).unwrap();
        gate.join(&[Entrance { gate: own, program: 1 }]);
        let mut client = ask(own, 1).await;
        until(|| gate.quiet_for() > Duration::from_millis(100)).await;
        assert!(is_silent(&mut client).await);
        let other = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        gate.join(&[Entrance { gate: other.local_addr().unwrap(), program: 2 }]);
        let reset = timeout(PATIENCE, client.read_u8()).await.unwrap();
        assert_eq!(reset.unwrap_err().kind(), ErrorKind::ConnectionReset);
    }
}
