//! Lends a request stream to a transport for the duration of one RPC.
//!
//! A transport can keep polling a stream after the RPC has been dropped, or keep it unpolled while flow control blocks
//! it. openraft's stream would then steal the requests of the next RPC, and a snapshot's would pin the database.

use std::sync::Arc;
use std::task::{Poll, Waker};

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use parking_lot::Mutex;

struct Shared<T> {
    stream: Option<BoxStream<'static, T>>,
    borrower: Waker,
}

/// Dropping this drops the original stream, and ends the lent one.
pub(super) struct Owner<T>(Arc<Mutex<Shared<T>>>);

pub(super) fn lend<T: 'static>(stream: BoxStream<'static, T>) -> (Owner<T>, BoxStream<'static, T>) {
    let shared = Shared { stream: Some(stream), borrower: Waker::noop().clone() };
    let shared = Arc::new(Mutex::new(shared));
    let owner = Owner(shared.clone());
    let lent = stream::poll_fn(move |context| {
        let mut shared = shared.lock();
        shared.borrower.clone_from(context.waker());
        shared.stream.as_mut().map_or(Poll::Ready(None), |stream| stream.poll_next_unpin(context))
    });
    (owner, lent.boxed())
}

impl<T> Drop for Owner<T> {
    fn drop(&mut self) {
        let mut shared = self.0.lock();
        shared.stream = None;
        shared.borrower.wake_by_ref();
    }
}
