//! Which incomplete request is rejected when there are too many, and that its bytes are released.

use std::collections::VecDeque;

use futures::task::noop_waker;

use super::*;

const KIB: usize = 1024;

/// A body whose frames are all ready; then it ends, or stays pending forever.
struct Frames {
    frames: VecDeque<Bytes>,
    ends: bool,
}

impl http_body::Body for Frames {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        match this.frames.pop_front() {
            Some(data) => Poll::Ready(Some(Ok(Frame::data(data)))),
            None if this.ends => Poll::Ready(None),
            None => Poll::Pending,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.ends && self.frames.is_empty()
    }
}

/// A message's prefix.
fn prefix(announced: usize) -> Vec<u8> {
    [&[0], &u32::try_from(announced).unwrap().to_be_bytes()[..]].concat()
}

/// A message of `announced` bytes of which `sent` arrive; its prefix arrives byte by byte.
fn body(budget: &Arc<Budget>, share: &ConnectionInfo, (announced, sent): (usize, usize)) -> Body {
    let mut frames: VecDeque<Bytes> = prefix(announced).chunks(1).map(Bytes::copy_from_slice).collect();
    frames.push_back(vec![7; sent].into());
    let mut request = Request::new(Body::new(Frames { frames, ends: announced == sent }));
    request.extensions_mut().insert(share.clone());
    budget.count(request, Form::Unary).into_body()
}

/// The body of a call with many requests, of which `bytes` arrive in frames of `frame` bytes.
fn stream(budget: &Arc<Budget>, bytes: &[u8], frame: usize) -> Body {
    let frames = bytes.chunks(frame).map(Bytes::copy_from_slice).collect();
    let request = Request::new(Body::new(Frames { frames, ends: false }));
    budget.count(request, Form::Bidirectional).into_body()
}

/// Reads all ready frames; `Pending` means that the body waits for more.
fn read(body: &mut Body) -> Result<Poll<()>, Status> {
    let waker = noop_waker();
    loop {
        match Pin::new(&mut *body).poll_frame(&mut Context::from_waker(&waker)) {
            Poll::Pending => return Ok(Poll::Pending),
            Poll::Ready(None) => return Ok(Poll::Ready(())),
            Poll::Ready(Some(Ok(_))) => {}
            Poll::Ready(Some(Err(status))) => return Err(status),
        }
    }
}

fn budget(within: Duration) -> Arc<Budget> {
    let limits = Limits { bytes: 1024 * KIB, share_bytes: 512 * KIB, within };
    Budget::new(limits, Arc::default())
}

fn refusal(body: &mut Body) -> tonic::Code {
    read(body).unwrap_err().code()
}

#[tokio::test]
async fn a_large_one_too_many_is_refused_and_a_small_one_takes_the_place_of_the_oldest() {
    let budget = budget(WITHIN);
    let mut held: Vec<Body> =
        (0..4).map(|_| body(&budget, &ConnectionInfo::default(), (200 * KIB, 10 * KIB))).collect();
    for one in &mut held {
        assert!(read(one).unwrap().is_pending());
    }
    // The announced length counts, not only the received bytes.
    let mut large = body(&budget, &ConnectionInfo::default(), (200 * KIB, 10 * KIB));
    assert_eq!(refusal(&mut large), tonic::Code::ResourceExhausted);
    // Polling the body again gives the same error.
    assert_eq!(refusal(&mut large), tonic::Code::ResourceExhausted);

    let mut small: Vec<Body> = (0..24).map(|_| body(&budget, &ConnectionInfo::default(), (KIB, 1))).collect();
    for one in &mut small {
        assert!(read(one).unwrap().is_pending());
    }
    assert_eq!(refusal(&mut held[0]), tonic::Code::ResourceExhausted);
    assert!(read(&mut held[1]).unwrap().is_pending());
    drop((held, small));
    let waiting = budget.waiting();
    assert_eq!((waiting.bytes, waiting.requests.len()), (0, 0));
}

#[tokio::test]
async fn one_connection_has_its_share_only() {
    let budget = budget(WITHIN);
    let (own, other) = (ConnectionInfo::default(), ConnectionInfo::default());
    let mut held: Vec<Body> = (0..2).map(|_| body(&budget, &own, (200 * KIB, 1))).collect();
    for one in &mut held {
        assert!(read(one).unwrap().is_pending());
    }
    assert_eq!(refusal(&mut body(&budget, &own, (200 * KIB, 1))), tonic::Code::ResourceExhausted);
    assert!(read(&mut body(&budget, &other, (200 * KIB, 1))).unwrap().is_pending());
    held.clear();
    assert!(read(&mut body(&budget, &own, (200 * KIB, 1))).unwrap().is_pending());
}

#[tokio::test]
async fn one_that_is_whole_holds_nothing() {
    let budget = budget(WITHIN);
    let mut whole = body(&budget, &ConnectionInfo::default(), (200 * KIB, 200 * KIB));
    assert!(read(&mut whole).unwrap().is_ready());
    assert_eq!(budget.waiting().bytes, 0);
}

#[tokio::test]
async fn a_single_request_reaches_the_decoder_only_when_its_body_ends() {
    use futures::{FutureExt as _, StreamExt as _};
    use http_body_util::{BodyExt as _, StreamBody};

    let budget = budget(WITHIN);
    let message = Bytes::from([prefix(3), vec![7; 3]].concat());
    let (sender, frames) = futures::channel::mpsc::unbounded();
    let frames = frames.map(|data: Bytes| Ok::<_, Status>(Frame::data(data)));
    let mut body = budget.count(Request::new(Body::new(StreamBody::new(frames))), Form::Unary).into_body();
    for data in [message.clone(), Bytes::from_static(b"\0")] {
        sender.unbounded_send(data).unwrap();
        assert!(body.frame().now_or_never().is_none());
        assert!(budget.waiting().bytes > 0);
    }
    drop(sender);
    assert_eq!(body.collect().await.unwrap().to_bytes(), message);
    assert_eq!(budget.waiting().bytes, 0);
}

#[tokio::test]
async fn one_that_takes_too_long_is_refused() {
    let budget = budget(Duration::from_millis(20));
    let mut slow = body(&budget, &ConnectionInfo::default(), (200 * KIB, 1));
    let refused = std::future::poll_fn(|cx| match Pin::new(&mut slow).poll_frame(cx) {
        Poll::Ready(Some(Ok(_))) => {
            cx.waker().wake_by_ref();
            Poll::Pending
        }
        Poll::Ready(Some(Err(status))) => Poll::Ready(status),
        Poll::Ready(None) => unreachable!("it never ends"),
        Poll::Pending => Poll::Pending,
    });
    assert_eq!(refused.await.code(), tonic::Code::DeadlineExceeded);
    assert_eq!(budget.waiting().bytes, 0);
}

#[tokio::test]
async fn a_stream_holds_only_the_request_that_is_incomplete() {
    let budget = budget(WITHIN);
    let complete = [prefix(0), prefix(300 * KIB), vec![7; 300 * KIB], prefix(3), vec![7; 3]].concat();
    for frame in [1, 4, 6, 16 * KIB, complete.len()] {
        let mut silent = stream(&budget, &complete, frame);
        assert!(read(&mut silent).unwrap().is_pending());
        assert_eq!(budget.waiting().bytes, 0, "frames of {frame} bytes");
        let begun = [&complete[..], &prefix(100 * KIB)].concat();
        let mut writing = stream(&budget, &begun, frame);
        assert!(read(&mut writing).unwrap().is_pending());
        assert_eq!(budget.waiting().bytes, REQUEST_BYTES + 100 * KIB, "frames of {frame} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_may_be_silent_between_requests_and_not_within_one() {
    let budget = budget(WITHIN);
    let complete = [prefix(3), vec![7; 3]].concat();
    let mut silent = stream(&budget, &complete, 3);
    assert!(read(&mut silent).unwrap().is_pending());
    let mut writing = stream(&budget, &[complete, prefix(3)].concat(), 3);
    assert!(read(&mut writing).unwrap().is_pending());
    tokio::time::sleep(WITHIN * 2).await;
    assert!(read(&mut silent).unwrap().is_pending());
    assert_eq!(refusal(&mut writing), tonic::Code::DeadlineExceeded);
}
