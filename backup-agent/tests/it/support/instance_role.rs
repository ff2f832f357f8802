//! A stand-in for EC2's metadata service on loopback, whose role has the keys of the test's S3 servers.

use axum::Router;
use axum::routing::{get, put};
use tokio::net::TcpListener;

use super::s3::{ACCESS_KEY, SECRET_KEY};

/// Returns the value for `AWS_EC2_METADATA_SERVICE_ENDPOINT`. It stops with the test's runtime.
pub async fn start_instance_role() -> String {
    let credentials = serde_json::json!({
        "Code": "Success",
        "AccessKeyId": ACCESS_KEY,
        "SecretAccessKey": SECRET_KEY,
        "Token": "token",
        "Expiration": "2100-01-01T00:00:00Z",
    });
    let token = ([("x-aws-ec2-metadata-token-ttl-seconds", "21600")], "token");
    let routes = Router::new()
        .route("/latest/api/token", put(token))
        .route("/latest/meta-data/iam/security-credentials/", get("role"))
        .route("/latest/meta-data/iam/security-credentials/role", get(credentials.to_string()));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    tokio::spawn(axum::serve(listener, routes).into_future());
    url
}
