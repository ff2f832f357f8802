//! The five requests that the chart's pods send to the Kubernetes API, with their service account.
//!
//! The record is the state that the pods of a Helm release share, in the ConfigMap
//! `RELEASE-cluster`.

use std::path::Path;
use std::time::Duration;

use aws_sdk_s3::primitives::{ByteStream, SdkBody};
use aws_smithy_runtime_api::client::http::{HttpConnector, SharedHttpConnector};
use axum::http::{Method, Request, StatusCode, header};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::record::{Record, Scale};
use super::release::variable;
use super::{Pod, Release};
use crate::error::{AgentError, Result};
use crate::system::http::{direct_connector, root_cause};
use crate::system::secret::first_line;

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const TIMEOUT: Duration = Duration::from_secs(10);
/// Limits the attempts to update the record. Each conflict means that another pod has updated the
/// record first.
const CONFLICTS_MAX: usize = 20;

#[derive(Clone)]
pub struct Kubernetes {
    connector: SharedHttpConnector,
    server: String,
    release: Release,
}

struct Response {
    status: StatusCode,
    body: Value,
}

impl Kubernetes {
    pub fn in_cluster(release: &Release) -> Result<Self> {
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        Ok(Self {
            connector: direct_connector(&Path::new(SERVICE_ACCOUNT).join("ca.crt"))?,
            server: format!("https://{host}:{}", variable("KUBERNETES_SERVICE_PORT")?),
            release: release.clone(),
        })
    }

    /// A deleted record reads as a blank one, which lets members start but not found a cluster.
    pub async fn record(&self) -> Result<Record> {
        match self.send(Method::GET, &self.record_path(), None).await? {
            Response { status: StatusCode::NOT_FOUND, .. } => Ok(Record::default()),
            response => parse_record(&response.success()?),
        }
    }

    /// Applies `change` atomically. It is called again if another pod has changed the record first.
    pub async fn update_record(&self, change: impl Fn(&mut Record)) -> Result<Record> {
        let path = self.record_path();
        for _ in 0..CONFLICTS_MAX {
            let mut config_map = self.send(Method::GET, &path, None).await?.success()?;
            let before = parse_record(&config_map)?;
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
        let Release { name, namespace, .. } = &self.release;
        let path = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}");
        let set = self.send(Method::GET, &path, None).await?.success()?;
        Ok(Scale {
            replicas: parse(&set["spec"]["replicas"])?,
            generation: parse(&set["metadata"]["generation"])?,
        })
    }

    pub(super) async fn create_event(&self, event: Value) -> Result<()> {
        self.send(Method::POST, &self.path("events"), Some(event)).await?.success().map(drop)
    }

    /// Never deletes a later pod of the same name.
    pub(super) async fn delete(&self, pod: &Pod) -> Result<()> {
        let path = self.path(&format!("pods/{}", pod.name()));
        let options = json!({"preconditions": {"uid": pod.uid}});
        self.send(Method::DELETE, &path, Some(options)).await?.success().map(drop)
    }

    fn record_path(&self) -> String {
        self.path(&format!("configmaps/{}-cluster", self.release.name))
    }

    fn path(&self, resource: &str) -> String {
        format!("/api/v1/namespaces/{}/{resource}", self.release.namespace)
    }

    async fn send(&self, method: Method, path: &str, body: Option<Value>) -> Result<Response> {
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
            let response = self.connector.call(request?.try_into()?).await?;
            let status = StatusCode::from_u16(response.status().as_u16())?;
            let body = ByteStream::new(response.into_body()).collect().await?.into_bytes();
            let body = serde_json::from_slice(&body)?;
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(Response { status, body })
        };
        let cause = match tokio::time::timeout(TIMEOUT, exchange).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) => root_cause(&*error),
            Err(_) => format!("no response within {TIMEOUT:?}"),
        };
        Err(AgentError::host(
            format!("cannot reach the Kubernetes API: {cause}"),
            "If a network policy applies to this pod, it must allow the API server.",
        ))
    }
}

impl Response {
    fn success(self) -> Result<Value> {
        match self.status.is_success() {
            true => Ok(self.body),
            false => Err(rejected(self.body["message"].as_str().unwrap_or(self.status.as_str()))),
        }
    }
}

fn parse_record(config_map: &Value) -> Result<Record> {
    let data = &config_map["data"];
    let record = serde_json::from_str(data["record"].as_str().unwrap_or("{}")).map_err(rejected)?;
    Ok(Record { bootstrap: parse(&data["bootstrap"])?, ..record })
}

fn parse<T: DeserializeOwned>(value: &Value) -> Result<T> {
    T::deserialize(value).map_err(rejected)
}

fn rejected(cause: impl std::fmt::Display) -> AgentError {
    AgentError::host(
        format!("a request to the Kubernetes API failed: {cause}"),
        "If one of the release's objects was deleted, `helm upgrade --reuse-values` restores it.",
    )
}
