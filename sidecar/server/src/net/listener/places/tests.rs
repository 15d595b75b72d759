//! Which connection gives its place up, by what each has done and where it comes from.

use std::task::Waker;

use super::*;

const REMOTE: bool = false;
const LOCAL: bool = true;
const KEPT: Duration = Duration::from_secs(3600);

/// Eight places, two of which are reserved for connections without a complete request.
fn places(after_request: Duration, local_first: bool) -> Arc<Places> {
    Places::new(8, Protection { after_request, local_first }, usize::MAX)
}

fn admit(places: &Arc<Places>, from: bool) -> Option<Place> {
    places.admit(from).place
}

fn admitted(places: &Arc<Places>, from: bool, count: usize) -> Vec<Place> {
    (0..count).map(|_| admit(places, from).unwrap()).collect()
}

/// As [`admitted`], with a complete request on each connection.
fn served(places: &Arc<Places>, from: bool, count: usize) -> Vec<Place> {
    let connections = admitted(places, from, count);
    connections.iter().for_each(|connection| connection.requests().note());
    connections
}

fn closed(connections: &[Place]) -> Vec<usize> {
    (0..connections.len()).filter(|at| connections[*at].must_close()).collect()
}

#[test]
fn the_oldest_without_a_whole_request_goes_first_and_is_woken() {
    let places = places(Duration::ZERO, true);
    let asked = served(&places, REMOTE, 1);
    let silent = admitted(&places, REMOTE, 7);
    assert!(!silent[0].poll_must_close(&Context::from_waker(Waker::noop())));
    let _newcomers = admitted(&places, REMOTE, 2);
    assert_eq!((closed(&asked), closed(&silent)), (vec![], vec![0, 1]));
    assert!(silent[0].poll_must_close(&Context::from_waker(Waker::noop())));
}

#[test]
fn a_place_that_is_given_back_is_free_also_when_it_was_taken_before() {
    let places = places(Duration::ZERO, true);
    let mut silent = admitted(&places, REMOTE, 8);
    let newcomer = admit(&places, REMOTE).unwrap();
    // The first connection was replaced already, so its end frees no place.
    silent.remove(0);
    let second = admit(&places, REMOTE).unwrap();
    assert_eq!(closed(&silent), [0]);
    drop((newcomer, second));
    let _two = admitted(&places, REMOTE, 2);
    assert_eq!(closed(&silent), [0]);
}

#[test]
fn connections_that_asked_once_and_stay_leave_a_quarter_to_newcomers() {
    let places = places(Duration::ZERO, true);
    let idle = served(&places, REMOTE, 8);
    // The first connection sends another request, so it is closed last.
    let before = places.now();
    while places.now() == before {
        std::thread::yield_now();
    }
    idle[0].requests().note();
    let newcomers = admitted(&places, REMOTE, 5);
    assert_eq!(closed(&idle).len(), 3, "the reserve and one more");
    assert!(!idle[0].must_close());
    assert_eq!(closed(&newcomers), [0, 1], "from then on newcomers replace each other");
}

#[test]
fn nobody_else_takes_the_place_of_the_pods_own_application() {
    let places = places(Duration::ZERO, true);
    let silent = admitted(&places, LOCAL, 1);
    let idle = served(&places, LOCAL, 1);
    let strangers = served(&places, REMOTE, 6);
    let _more = served(&places, REMOTE, 50);
    let _silent = admitted(&places, REMOTE, 50);
    assert_eq!((closed(&silent), closed(&idle)), (vec![], vec![]));
    assert_eq!(closed(&strangers).len(), 6);
}

#[test]
fn the_pods_own_application_gets_in_whoever_is_there() {
    let places = places(KEPT, true);
    let busy = served(&places, REMOTE, 8);
    assert!(admit(&places, REMOTE).is_none(), "others wait while all are busy");
    let _own = admitted(&places, LOCAL, 10);
    assert_eq!(closed(&busy).len(), 8, "two were admitted over the limit");
    assert!(admit(&places, REMOTE).is_none(), "all places are the application's");
    assert!(admit(&places, LOCAL).is_some());
}

#[test]
fn a_connection_with_an_open_stream_is_never_replaced() {
    let places = places(Duration::ZERO, true);
    let watching = served(&places, REMOTE, 8);
    let mut streams: Vec<_> = watching.iter().map(|place| place.requests().open_stream()).collect();
    assert!(admit(&places, REMOTE).is_none());
    let own = served(&places, LOCAL, 2);
    let _own_streams: Vec<_> = own.iter().map(|place| place.requests().open_stream()).collect();
    assert!(admit(&places, LOCAL).is_none(), "the places over the limit are bounded");
    drop(watching[0].requests().open_stream());
    assert!(admit(&places, REMOTE).is_none(), "one of its two streams is still open");
    assert_eq!((closed(&watching), closed(&own)), (vec![], vec![]));
    streams.remove(3);
    assert!(admit(&places, REMOTE).is_some());
    assert_eq!(closed(&watching), [3]);
}

#[test]
fn a_peer_that_has_proved_itself_is_never_replaced() {
    let places = places(Duration::MAX, false);
    let peers = served(&places, LOCAL, 7);
    let handshakes = admitted(&places, REMOTE, 1);
    let _newcomer = admit(&places, REMOTE).unwrap();
    assert_eq!((closed(&peers), closed(&handshakes)), (vec![], vec![0]));
}

#[test]
fn that_the_port_is_full_is_told_once_until_half_of_it_is_free() {
    let places = places(Duration::ZERO, true);
    let mut connections = admitted(&places, REMOTE, 8);
    let told = |places: &Arc<Places>| places.admit(REMOTE).has_become_full;
    assert!(told(&places));
    connections.truncate(6);
    assert!(!told(&places) && !told(&places));
    connections.clear();
    connections.extend(admitted(&places, REMOTE, 8));
    assert!(told(&places));
}
