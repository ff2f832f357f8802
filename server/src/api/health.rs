//! The `grpc.health.v1.Health` service. Only the empty service name is known, and a running member reports SERVING.

use super::context::SharedContext;
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// Polling interval for `Watch`.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// Handlers of the health service.
pub struct HealthApi {
    context: SharedContext,
}

impl HealthApi {
    pub fn new(context: SharedContext) -> HealthApi {
        HealthApi { context }
    }
}

fn current_status(context: &SharedContext) -> HealthCheckResponse {
    let is_defragmenting =
        context.limits.stops_service_on_defrag && context.state.backend.is_defragmenting();
    let is_serving = !*context.stop.borrow() && !is_defragmenting;
    let status = if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing };
    HealthCheckResponse { status: status as i32 }
}

#[tonic::async_trait]
impl Health for HealthApi {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        if !request.get_ref().service.is_empty() {
            return Err(Status::not_found("unknown service"));
        }
        Ok(Response::new(current_status(&self.context)))
    }

    type WatchStream =
        Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send + 'static>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (sender, receiver) = mpsc::channel(1);
        let context = self.context.clone();
        let is_known = request.get_ref().service.is_empty();
        tokio::spawn(async move {
            if !is_known {
                let status = ServingStatus::ServiceUnknown as i32;
                let _ = sender.send(Ok(HealthCheckResponse { status })).await;
                sender.closed().await;
                return;
            }
            let mut last = None;
            loop {
                let current = current_status(&context);
                if last != Some(current) && sender.send(Ok(current)).await.is_err() {
                    return;
                }
                last = Some(current);
                tokio::select! {
                    () = tokio::time::sleep(WATCH_INTERVAL) => {}
                    () = sender.closed() => return,
                }
                if *context.stop.borrow() {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }
}
