//! The requests that the chart's pods send to the Kubernetes API, with their service account.
//!
//! The record is the state that the pods of a Helm release share, in the ConfigMap
//! `RELEASE-cluster`.

use std::path::Path;
use std::time::Duration;

use aws_sdk_s3::primitives::{ByteStream, SdkBody};
use axum::http::{Method, Request, StatusCode, header};
use bytes::Bytes;
use jiff::Timestamp;
use quorate_advice::text::printable;
use quorate_backup::system::http::{Http, read_cas, root_cause};
use quorate_backup::system::secret::first_line;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::record::{Record, Scale};
use super::release::variable;
use super::{Pod, Release};
use crate::error::{RecoveryError, Result};

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const TIMEOUT: Duration = Duration::from_secs(10);
/// Limits the attempts to update the record. Each conflict means that another pod has updated the
/// record first.
const CONFLICTS_MAX: usize = 20;
const THROTTLED_RETRIES: usize = 5;
const THROTTLED_DELAY: Duration = Duration::from_secs(1);
/// Helm and Argo CD create the ConfigMap before the StatefulSet. This allows for a tool that does not.
const CREATION_SPREAD: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct Kubernetes {
    http: Http,
    server: String,
    release: Release,
}

struct Response {
    status: StatusCode,
    body: Bytes,
}

impl Kubernetes {
    pub fn in_cluster(release: &Release) -> Result<Self> {
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        Ok(Self {
            http: Http::direct(read_cas(&Path::new(SERVICE_ACCOUNT).join("ca.crt"))?)?,
            server: format!("https://{host}:{}", variable("KUBERNETES_SERVICE_PORT")?),
            release: release.clone(),
        })
    }

    /// A deleted record reads as a blank one, which lets members start but not found a cluster.
    pub async fn record(&self) -> Result<Record> {
        match self.config_map().await? {
            Some(config_map) => self.read_record(&config_map).await,
            None => Ok(Record::default()),
        }
    }

    /// The chart cannot tell an installation from an upgrade, so it always allows a founding. That
    /// is void in a ConfigMap that replaces a deleted one, which is younger than the StatefulSet.
    async fn read_record(&self, config_map: &Value) -> Result<Record> {
        let data = &config_map["data"];
        let record = serde_json::from_str(data["record"].as_str().unwrap_or("{}"));
        let mut record =
            Record { bootstrap: parse(&data["bootstrap"])?, ..record.map_err(rejected)? };
        if record.pending_bootstrap().is_some() {
            let set = self.send(Method::GET, &self.stateful_set_path(), None).await?.success()?;
            let created =
                |object: &Value| parse::<Timestamp>(&object["metadata"]["creationTimestamp"]);
            if created(config_map)? > created(&set)? + CREATION_SPREAD {
                record.bootstrap = None;
            }
        }
        Ok(record)
    }

    /// Applies `change` atomically. It is called again if another pod has changed the record first.
    pub async fn update_record(&self, change: impl Fn(&mut Record)) -> Result<Record> {
        let path = self.record_path();
        for _ in 0..CONFLICTS_MAX {
            let mut config_map = self.send(Method::GET, &path, None).await?.success()?;
            let before = self.read_record(&config_map).await?;
            let mut record = before.clone();
            change(&mut record);
            if record == before {
                return Ok(record);
            }
            config_map["data"]["record"] = json!(record).to_string().into();
            let response = self.send(Method::PUT, &path, Some(config_map)).await?;
            if response.status != StatusCode::CONFLICT {
                return response.success().map(|_| record);
            }
        }
        Err(rejected("the release's record keeps changing"))
    }

    pub async fn scale(&self) -> Result<Scale> {
        let set = self.send(Method::GET, &self.stateful_set_path(), None).await?.success()?;
        Ok(Scale {
            replicas: parse(&set["spec"]["replicas"])?,
            generation: parse(&set["metadata"]["generation"])?,
        })
    }

    pub async fn config_map(&self) -> Result<Option<Value>> {
        self.find(&self.record_path()).await
    }

    pub async fn stateful_set(&self) -> Result<Option<Value>> {
        self.find(&self.stateful_set_path()).await
    }

    pub async fn stateful_sets(&self, labels: &str) -> Result<Vec<Value>> {
        self.list(&self.stateful_sets_path(), labels).await
    }

    pub async fn pods(&self, labels: &str) -> Result<Vec<Value>> {
        self.list(&self.path("pods"), labels).await
    }

    pub async fn secret(&self, name: &str) -> Result<Option<Value>> {
        self.find(&self.path(&format!("secrets/{name}"))).await
    }

    /// Creates a Secret, or updates one that was read. It fails if somebody else was first.
    pub async fn save_secret(&self, secret: Value) -> Result<()> {
        let metadata = &secret["metadata"];
        let (method, resource) = match metadata["resourceVersion"].is_null() {
            true => (Method::POST, "secrets".to_owned()),
            false => (Method::PUT, format!("secrets/{}", parse::<String>(&metadata["name"])?)),
        };
        self.send(method, &self.path(&resource), Some(secret)).await?.success().map(drop)
    }

    pub async fn create_event(&self, event: Value) -> Result<()> {
        self.send(Method::POST, &self.path("events"), Some(event)).await?.success().map(drop)
    }

    /// Never deletes a later pod of the same name.
    pub async fn delete(&self, pod: &Pod) -> Result<()> {
        let path = self.path(&format!("pods/{}", pod.name()));
        let options = json!({"preconditions": {"uid": pod.uid}});
        self.send(Method::DELETE, &path, Some(options)).await?.success().map(drop)
    }

    fn record_path(&self) -> String {
        self.path(&format!("configmaps/{}-cluster", self.release.name))
    }

    fn stateful_set_path(&self) -> String {
        format!("{}/{}", self.stateful_sets_path(), self.release.name)
    }

    fn stateful_sets_path(&self) -> String {
        format!("/apis/apps/v1/namespaces/{}/statefulsets", self.release.namespace)
    }

    fn path(&self, resource: &str) -> String {
        format!("/api/v1/namespaces/{}/{resource}", self.release.namespace)
    }

    async fn find(&self, path: &str) -> Result<Option<Value>> {
        match self.send(Method::GET, path, None).await? {
            Response { status: StatusCode::NOT_FOUND, .. } => Ok(None),
            response => response.success().map(Some),
        }
    }

    async fn list(&self, path: &str, labels: &str) -> Result<Vec<Value>> {
        let path = format!("{path}?labelSelector={labels}");
        parse(&self.send(Method::GET, &path, None).await?.success()?["items"])
    }

    /// Repeats a request that the API server has turned away because of its load.
    async fn send(&self, method: Method, path: &str, body: Option<Value>) -> Result<Response> {
        for _ in 0..THROTTLED_RETRIES {
            let response = self.send_once(&method, path, body.as_ref()).await?;
            if response.status != StatusCode::TOO_MANY_REQUESTS {
                return Ok(response);
            }
            tokio::time::sleep(THROTTLED_DELAY).await;
        }
        self.send_once(&method, path, body.as_ref()).await
    }

    async fn send_once(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Response> {
        // The kubelet rotates the token.
        let token = first_line(&Path::new(SERVICE_ACCOUNT).join("token"))?;
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.server))
            .header(header::AUTHORIZATION, format!("Bearer {token}"))
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::USER_AGENT, "quorate-backup-agent")
            .body(body.map_or_else(SdkBody::empty, |body| body.to_string().into()));
        let exchange = async {
            let response = self.http.send(request?).await?;
            let status = response.status();
            let body = ByteStream::new(response.into_body()).collect().await?.into_bytes();
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(Response { status, body })
        };
        let cause = match tokio::time::timeout(TIMEOUT, exchange).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) => root_cause(&*error),
            Err(_) => format!("no response within {TIMEOUT:?}"),
        };
        Err(RecoveryError::host(
            format!("cannot reach the Kubernetes API: {cause}"),
            "If a network policy applies to this pod, it must allow the API server.",
        ))
    }
}

impl Response {
    /// An error may be plain text, as when the API server throttles, or a proxy responds in its place.
    fn success(self) -> Result<Value> {
        let Self { status, body } = self;
        let json = serde_json::from_slice::<Value>(&body);
        if status.is_success() {
            return json.map_err(rejected);
        }
        let (json, text) = (json.unwrap_or_default(), String::from_utf8_lossy(&body));
        let message = json["message"].as_str().or(text.lines().next()).unwrap_or_default();
        let cause = format!("{} (HTTP {})", printable(message.as_bytes()), status.as_u16());
        Err(match status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error() {
            true => RecoveryError::host(
                format!("the Kubernetes API is overloaded or unavailable: {cause}"),
                "Check the Kubernetes control plane.",
            ),
            false => rejected(cause),
        })
    }
}

fn parse<T: DeserializeOwned>(value: &Value) -> Result<T> {
    T::deserialize(value).map_err(rejected)
}

fn rejected(cause: impl std::fmt::Display) -> RecoveryError {
    RecoveryError::host(
        format!("a request to the Kubernetes API failed: {cause}"),
        "If one of the release's objects was deleted, `helm upgrade --reuse-values` restores it.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_reported_in_the_servers_words() {
        let error = |status, body: &'static str| {
            Response { status, body: body.into() }.success().unwrap_err().to_string()
        };
        assert_eq!(
            error(StatusCode::TOO_MANY_REQUESTS, "Too many requests, please try again later.\n"),
            "the Kubernetes API is overloaded or unavailable: Too many requests, please try again later. (HTTP 429)"
        );
        assert_eq!(
            error(StatusCode::FORBIDDEN, r#"{"kind": "Status", "message": "pods is forbidden"}"#),
            "a request to the Kubernetes API failed: pods is forbidden (HTTP 403)"
        );
    }
}
