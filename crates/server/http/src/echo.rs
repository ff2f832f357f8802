//! An echo service for this crate's tests and for the fuzzer.

use crate::body::{RequestBody, ResponseBody};
use crate::grpc_headers::Deadline;
use crate::http2::RequestHead;
use crate::identity::CertificateName;
use crate::request_budget::RequestBudget;
use crate::service::{ClientService, IncomingBody, Reply, ReplyFuture, ResponseFuture, Serves};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tonic::{Code, Status};

/// `/echo` returns the request body, `/large` returns as many bytes as the body specifies, `/later` responds after a short delay,
/// and any other path returns itself. The RPC `/test.Test/Echo` returns its request, and `/test.Test/Never` never responds.
#[derive(Clone)]
pub struct Echo(Arc<RequestBudget>);

/// Never ready. Wakes its task on drop, like a wakeup that races with a stream reset.
struct LateWake(Option<Waker>);

impl Future for LateWake {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.0 = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for LateWake {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Waker::wake);
    }
}

pub const MESSAGE_MAX: usize = 4 << 20;

impl Echo {
    /// `bytes_max` is the size of the request budget.
    pub fn new(bytes_max: usize) -> Echo {
        Echo(RequestBudget::new(bytes_max))
    }
}

impl ClientService for Echo {
    fn on_connection(self, _: Serves, _: bool, _: Option<CertificateName>) -> Echo {
        self
    }

    fn call(&self, request: Request<IncomingBody>) -> ResponseFuture {
        Box::pin(async move {
            let path = request.uri().path().to_owned();
            if path.starts_with("/test.Test/") {
                let status = Status::new(Code::Unimplemented, "not a single complete message");
                return status.into_http().map(|()| ResponseBody::page(Bytes::new()));
            }
            let body = RequestBody::incoming(request.into_body());
            let response = match path.as_str() {
                "/echo" => match body.collect().await {
                    Ok(body) => body.to_bytes(),
                    Err(error) => error.to_string().into(),
                },
                "/large" => {
                    let body =
                        body.collect().await.map_or_else(|_| Bytes::new(), |body| body.to_bytes());
                    let requested = String::from_utf8_lossy(&body).parse().unwrap_or(0);
                    vec![b'l'; requested.min(MESSAGE_MAX)].into()
                }
                "/later" => {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                    Bytes::new()
                }
                path => path.to_owned().into(),
            };
            Response::new(ResponseBody::page(response))
        })
    }

    fn message_max(&self, head: &RequestHead) -> Option<usize> {
        head.path().starts_with("/test.Test/").then_some(MESSAGE_MAX)
    }

    fn reply(&self, head: &RequestHead, message: Bytes, _: Option<Deadline>) -> ReplyFuture {
        let is_echo = head.path() == "/test.Test/Echo";
        Box::pin(async move {
            if !is_echo {
                LateWake(None).await;
            }
            Ok(Reply { message, share: None })
        })
    }

    fn request_budget(&self) -> &Arc<RequestBudget> {
        &self.0
    }
}
