//! Routes a gateway request and runs it as an in-process RPC through [`Calls`].

use super::bodies::Requests;
use super::call;
use super::frames::{GrpcResponse, framed};
use super::metadata;
use super::routes::ROUTES;
use super::schema::{MethodShape, Schema, SchemaError};
use super::websocket;
use crate::body::{RequestBody, ResponseBody};
use crate::grpc_headers::Deadline;
use crate::request_budget::RequestBudget;
use crate::service::ResponseFuture;
use crate::status::deadline_exceeded;
use http::{HeaderMap, Method, Request, Response};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

/// How much larger JSON can be than its protobuf message: six bytes per escaped character, plus field names.
const JSON_FACTOR: usize = 8;

/// The gRPC router.
pub trait Calls: Send + Sync + 'static {
    /// Handles an in-process RPC.
    fn call(self: Arc<Self>, request: Request<RequestBody>) -> ResponseFuture;
}

#[derive(Clone, Copy, Debug)]
struct Route {
    grpc_path: &'static str,
    shape: MethodShape,
}

#[derive(Debug)]
pub struct Gateway {
    schema: Arc<Schema>,
    routes: HashMap<&'static str, Route>,
    json_bytes_max: usize,
    /// Limits concurrent RPCs. etcd's gateway sends all its RPCs over a single connection, so they share one
    /// `--max-concurrent-streams` limit.
    rpc_permits: Arc<Semaphore>,
    request_budget: Arc<RequestBudget>,
}

impl Gateway {
    /// Allows `concurrent_max` concurrent RPCs, with protobuf messages of up to `request_bytes_max`.
    pub fn new(
        request_bytes_max: usize,
        concurrent_max: u32,
        request_budget: &Arc<RequestBudget>,
    ) -> Result<Gateway, SchemaError> {
        let schema = Schema::from_descriptors(quorate_proto::DESCRIPTORS)?;
        let mut routes = HashMap::with_capacity(ROUTES.len());
        for (path, grpc_path) in ROUTES {
            let unknown = || SchemaError::Unknown((*grpc_path).to_owned());
            let shape = schema.method(grpc_path).ok_or_else(unknown)?;
            routes.insert(*path, Route { grpc_path, shape });
        }
        let permits = usize::try_from(concurrent_max).unwrap_or(usize::MAX);
        Ok(Gateway {
            schema: Arc::new(schema),
            routes,
            json_bytes_max: request_bytes_max.saturating_mul(JSON_FACTOR),
            rpc_permits: Arc::new(Semaphore::new(permits.min(Semaphore::MAX_PERMITS))),
            request_budget: request_budget.clone(),
        })
    }

    /// Handles a request, upgrading it to a websocket if asked.
    pub async fn answer(
        self: &Arc<Self>,
        calls: Arc<dyn Calls>,
        request: Request<RequestBody>,
    ) -> Response<ResponseBody> {
        if websocket::is_upgrade(request.headers()) {
            let (bytes_max, request_budget) = (self.json_bytes_max, self.request_budget.clone());
            return websocket::upgrade(self.clone(), calls, request, bytes_max, request_budget);
        }
        self.handle_http(calls, request).await
    }

    /// Handles a request without a websocket upgrade.
    pub(super) async fn handle_http(
        &self,
        calls: Arc<dyn Calls>,
        request: Request<RequestBody>,
    ) -> Response<ResponseBody> {
        let Some(route) = self.routes.get(request.uri().path()) else {
            return call::error_response(&Status::not_found("Not Found"));
        };
        if request.method() != Method::POST {
            return call::error_response(&Status::unimplemented("Method Not Allowed"));
        }
        let timeout = match metadata::timeout(request.headers()) {
            // As in Go, zero means no timeout.
            Ok(timeout) => timeout.filter(|time| !time.is_zero()),
            Err(status) => return call::error_response(&status),
        };
        let deadline = timeout.and_then(|timeout| Deadline::after(Instant::now(), timeout));
        let response = self.call(calls, *route, request, deadline);
        match deadline {
            None => response.await,
            Some(Deadline(at)) => tokio::time::timeout_at(at.into(), response)
                .await
                .unwrap_or_else(|_| call::error_response(&deadline_exceeded())),
        }
    }

    async fn call(
        &self,
        calls: Arc<dyn Calls>,
        route: Route,
        request: Request<RequestBody>,
        deadline: Option<Deadline>,
    ) -> Response<ResponseBody> {
        let Ok(permit) = self.rpc_permits.clone().acquire_owned().await else {
            return call::error_response(&quorate_proto::errors::EtcdError::Stopped.into());
        };
        let (parts, body) = request.into_parts();
        let (schema, body) = (self.schema.clone(), body.with_budget(self.request_budget.clone()));
        let mut requests = Requests::new(schema, &route.shape, body, self.json_bytes_max);
        let body = if route.shape.is_client_stream {
            requests.into_call_body()
        } else {
            match requests.next().await {
                // An empty body is an empty message.
                Ok(message) => RequestBody::full(framed(&message.unwrap_or_default())),
                Err(error) => {
                    return call::error_response(&Status::new(error.code(), error.to_string()));
                }
            }
        };
        let mut request = grpc_request(route.grpc_path, &parts.headers, body);
        if let Some(deadline) = deadline {
            request.extensions_mut().insert(deadline);
        }
        self.handle_rpc(calls, route, request, permit).await
    }

    async fn handle_rpc(
        &self,
        calls: Arc<dyn Calls>,
        route: Route,
        request: Request<RequestBody>,
        permit: OwnedSemaphorePermit,
    ) -> Response<ResponseBody> {
        let deadline = request.extensions().get().copied();
        let response = GrpcResponse::new(calls.call(request).await);
        let output = route.shape.output;
        if route.shape.is_server_stream {
            return call::stream(self.schema.clone(), output, response, permit, deadline).await;
        }
        call::unary(&self.schema, output, response).await
    }
}

fn grpc_request(
    path: &'static str,
    headers: &HeaderMap,
    body: RequestBody,
) -> Request<RequestBody> {
    let mut request = Request::new(body);
    *request.method_mut() = Method::POST;
    *request.version_mut() = http::Version::HTTP_2;
    *request.uri_mut() = http::Uri::from_static(path);
    *request.headers_mut() = metadata::to_metadata(headers);
    request
}
