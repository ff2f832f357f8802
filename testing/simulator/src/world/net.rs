//! The network, at the level of gRPC streams. Each stream is ordered, as over TCP; messages of different streams overtake
//! each other. A lost message resets its stream, and a partition holds messages back until it heals.

use std::collections::VecDeque;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake};

use futures::future::poll_fn;
use futures::stream::BoxStream;
use futures::task::AtomicWaker;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;

use super::{Process, now, random, sleep, wake_at};

/// Messages in flight per direction before the sender waits, like a flow-control window.
const WINDOW: usize = 32;
/// Milliseconds for which a throttled stream waits between two batches of bytes.
const THROTTLE_STEP: u64 = 20;

static FAULTS: Mutex<Vec<NetFault>> = Mutex::new(Vec::new());
static STREAMS: Mutex<Vec<Weak<Link>>> = Mutex::new(Vec::new());

/// Machines are given by number. Machine 0 runs the clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetFault {
    /// Nothing that `from` sends arrives at `to`.
    Mute { from: usize, to: usize },
    /// Streams that `from` opens to `to` carry nothing; those that `to` opens work.
    Firewall { from: usize, to: usize },
    /// The machine is switched off, so it does not even reset its streams.
    Off(usize),
    /// Established gRPC connections work, but new ones fail, as without DNS or with an expired certificate.
    NoNewConnections,
    /// A stream between members that has been idle for this many milliseconds is [forgotten](forget).
    ForgetsIdle(u64),
    /// Messages between members are delayed, lost and duplicated.
    Flaky,
    /// Every message between members takes this many milliseconds, and every other message one.
    Distance(u64),
    /// Each [`throttled`] stream to this machine has limited bandwidth.
    Throttle { to: usize, bytes_per_second: u64 },
}

pub fn inject(fault: NetFault) {
    FAULTS.lock().push(fault);
}

pub fn repair(fault: NetFault) {
    let mut faults = FAULTS.lock();
    if let Some(index) = faults.iter().position(|active| *active == fault) {
        faults.remove(index);
    }
    drop(faults);
    wake_all_streams();
}

pub fn has(fault: NetFault) -> bool {
    FAULTS.lock().contains(&fault)
}

/// Whether `from` can open a stream to `to` and get responses.
pub fn can_call(from: usize, to: usize) -> bool {
    let blocks = [
        NetFault::Firewall { from, to },
        NetFault::Mute { from, to },
        NetFault::Mute { from: to, to: from },
    ];
    !blocks.into_iter().any(has)
}

/// Delays messages to machine `to` by their transfer time. Bytes that do not fill a step are charged to the next message.
pub fn throttled<T: Send + 'static>(
    to: usize,
    messages: BoxStream<'static, T>,
    size: fn(&T) -> usize,
) -> BoxStream<'static, T> {
    let next = move |(mut messages, mut unsent): (BoxStream<'static, T>, u64)| async move {
        let message = messages.next().await?;
        unsent += size(&message) as u64;
        while let Some(bytes_per_step) = bandwidth(to).map(|rate| rate * THROTTLE_STEP / 1000) {
            if unsent < bytes_per_step {
                return Some((message, (messages, unsent)));
            }
            sleep(THROTTLE_STEP).await;
            unsent -= bytes_per_step;
        }
        Some((message, (messages, 0)))
    };
    futures::stream::unfold((messages, 0), next).boxed()
}

fn bandwidth(machine: usize) -> Option<u64> {
    let limit = |fault: &NetFault| match *fault {
        NetFault::Throttle { to, bytes_per_second } if to == machine => Some(bytes_per_second),
        _ => None,
    };
    FAULTS.lock().iter().filter_map(limit).min()
}

fn distance() -> Option<u64> {
    FAULTS.lock().iter().find_map(|fault| match *fault {
        NetFault::Distance(milliseconds) => Some(milliseconds),
        _ => None,
    })
}

/// Resets all streams between two machines, and so loses the messages in flight.
pub fn reset(one: usize, other: usize) {
    for link in links() {
        let ends = (link.caller.machine, link.callee.machine);
        if ends == (one, other) || ends == (other, one) {
            link.is_reset.store(true, Relaxed);
            link.wake();
        }
    }
}

/// The open streams between this machine and other members never carry anything again, not even a reset.
pub fn forget(machine: usize) {
    for link in links() {
        let ends = [link.caller.machine, link.callee.machine];
        if ends.contains(&machine) && !ends.contains(&0) {
            link.is_forgotten.store(true, Relaxed);
        }
    }
}

/// Makes every waiting stream recheck the faults and its peer.
pub(super) fn wake_all_streams() {
    links().into_iter().for_each(Wake::wake);
}

fn links() -> Vec<Arc<Link>> {
    let mut streams = STREAMS.lock();
    streams.retain(|link| link.strong_count() > 0);
    streams.iter().filter_map(Weak::upgrade).collect()
}

/// State shared by both directions of a stream: 0 carries the requests, and 1 the responses.
struct Link {
    caller: &'static Process,
    callee: &'static Process,
    is_reset: AtomicBool,
    is_forgotten: AtomicBool,
    last_sent: AtomicU64,
    directions: [Arc<Wakers>; 2],
}

#[derive(Default)]
struct Wakers {
    reader: AtomicWaker,
    writer: AtomicWaker,
}

impl Wake for Wakers {
    fn wake(self: Arc<Self>) {
        self.reader.wake();
    }
}

impl Wake for Link {
    fn wake(self: Arc<Self>) {
        for wakers in &self.directions {
            wakers.reader.wake();
            wakers.writer.wake();
        }
    }
}

impl Link {
    fn is_flaky(&self) -> bool {
        self.caller.machine != 0 && has(NetFault::Flaky)
    }

    fn note_traffic(&self) {
        let idle = now() - self.last_sent.swap(now(), Relaxed);
        let forgets = |fault: &NetFault| matches!(*fault, NetFault::ForgetsIdle(max) if idle > max);
        if self.caller.machine != 0 && FAULTS.lock().iter().any(forgets) {
            self.is_forgotten.store(true, Relaxed);
        }
    }

    /// The arrival time of a message that is sent now. It is random unless a distance is set.
    fn arrival(&self) -> u64 {
        if let Some(distance) = distance() {
            return now() + if self.caller.machine == 0 { 1 } else { distance };
        }
        let delay = match random::between(0..=99) {
            0..=24 if self.is_flaky() => 10..=400,
            0 => 3..=30,
            _ => 1..=2,
        };
        now() + random::between(delay)
    }

    /// Whether messages of this stream currently get from one end to the other.
    fn carries(&self, from: &Process, to: &Process) -> bool {
        let (caller, callee) = (self.caller.machine, self.callee.machine);
        !self.is_forgotten.load(Relaxed)
            && !has(NetFault::Mute { from: from.machine, to: to.machine })
            && !has(NetFault::Firewall { from: caller, to: callee })
    }

    /// Whether `own` can detect that the stream is broken.
    fn is_broken_for(&self, own: &Process, peer: &Process) -> bool {
        let is_broken = self.is_reset.load(Relaxed) || peer.is_dead();
        is_broken && self.carries(peer, own) && !has(NetFault::Off(peer.machine))
    }
}

/// One direction of a stream.
struct Pipe<T> {
    link: Arc<Link>,
    from: &'static Process,
    to: &'static Process,
    wakers: Arc<Wakers>,
    /// Messages with their times of arrival. `None` ends the stream.
    in_flight: Mutex<VecDeque<(u64, Option<T>)>>,
    is_receiver_gone: AtomicBool,
}

impl<T> Pipe<T> {
    fn new(link: &Arc<Link>, direction: usize) -> Arc<Pipe<T>> {
        let ends = [link.caller, link.callee];
        Arc::new(Pipe {
            link: link.clone(),
            from: ends[direction],
            to: ends[1 - direction],
            wakers: link.directions[direction].clone(),
            in_flight: Mutex::default(),
            is_receiver_gone: AtomicBool::new(false),
        })
    }

    fn push(&self, message: Option<T>) {
        if self.link.is_flaky() && random::chance(3) {
            self.link.is_reset.store(true, Relaxed);
            return self.link.clone().wake();
        }
        self.link.note_traffic();
        let arrival = self.link.arrival();
        self.in_flight.lock().push_back((arrival, message));
        wake_at(arrival, self.wakers.clone().into());
    }

    /// Sends `messages` until they end or the receiver is gone.
    async fn send_all(self: Arc<Self>, messages: impl Stream<Item = T>) {
        let mut messages = pin!(messages);
        poll_fn(|cx| {
            self.wakers.writer.register(cx.waker());
            let is_cancelled =
                self.is_receiver_gone.load(Relaxed) && self.link.carries(self.to, self.from);
            if is_cancelled || self.link.is_broken_for(self.from, self.to) {
                return Poll::Ready(());
            }
            while self.in_flight.lock().len() < WINDOW {
                let message = std::task::ready!(messages.poll_next_unpin(cx));
                let is_end = message.is_none();
                self.push(message);
                if is_end {
                    return Poll::Ready(());
                }
            }
            Poll::Pending
        })
        .await;
    }
}

/// The stream was reset, or the process at its other end is dead.
#[derive(Debug)]
pub struct Reset;

/// The receiving end of one direction. It ends after a [`Reset`].
pub struct Receiver<T> {
    pipe: Arc<Pipe<T>>,
    has_ended: bool,
}

impl<T> Stream for Receiver<T> {
    type Item = Result<T, Reset>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let pipe = self.pipe.clone();
        pipe.wakers.reader.register(cx.waker());
        let mut in_flight = pipe.in_flight.lock();
        if pipe.link.is_reset.load(Relaxed) {
            in_flight.clear();
        }
        let next = match in_flight.front() {
            None if pipe.link.is_broken_for(pipe.to, pipe.from) => Some(Err(Reset)),
            Some((arrival, _)) if *arrival <= now() && pipe.link.carries(pipe.from, pipe.to) => {
                if in_flight.len() >= WINDOW {
                    pipe.wakers.writer.wake();
                }
                in_flight.pop_front().and_then(|(_, message)| message.map(Ok))
            }
            _ => return Poll::Pending,
        };
        self.has_ended = !matches!(next, Some(Ok(_)));
        Poll::Ready(next)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.pipe.is_receiver_gone.store(true, Relaxed);
        self.pipe.wakers.writer.wake();
    }
}

/// Opens a stream from the calling process to `callee`, where `serve` turns the requests into responses.
pub fn open<Request, Response>(
    callee: &'static Process,
    requests: impl Stream<Item = Request> + Send + 'static,
    serve: impl FnOnce(Receiver<Request>) -> BoxStream<'static, Response> + Send + 'static,
) -> Receiver<Response>
where
    Request: Send + 'static,
    Response: Send + 'static,
{
    let caller = Process::current().expect("streams are opened by a process");
    let link = Arc::new(Link {
        caller,
        callee,
        is_reset: AtomicBool::new(false),
        is_forgotten: AtomicBool::new(false),
        last_sent: AtomicU64::new(now()),
        directions: Default::default(),
    });
    STREAMS.lock().push(Arc::downgrade(&link));
    let (request_pipe, response_pipe) = (Pipe::new(&link, 0), Pipe::new(&link, 1));
    let received = Receiver { pipe: request_pipe.clone(), has_ended: false };
    let responses = Receiver { pipe: response_pipe.clone(), has_ended: false };
    tokio::spawn(request_pipe.send_all(requests));
    callee.spawn(async move { response_pipe.send_all(serve(received)).await });
    responses
}
