//! S3 providers that deviate from AWS, staged by rewriting the responses of a real server.

use std::time::Duration;

use quorate_backup::store::{ObjectFacts, Observed, S3Checksum, S3Options, S3Store, SnapshotStore};

use crate::support::{
    Agent, BUCKET, FaultyS3Proxy, ProxyFault, StrictS3, key_files, response, s3_options, temp_dir,
    text,
};

const TRUNCATED: &str = "<IsTruncated>true</IsTruncated>";

struct Provider {
    proxy: FaultyS3Proxy,
    options: S3Options,
    directory: tempfile::TempDir,
    server: StrictS3,
}

impl Provider {
    /// Starts with the objects `a` and `bb`.
    async fn start() -> Self {
        let server = StrictS3::start().await;
        let proxy = FaultyS3Proxy::start(&server.url).await;
        let directory = temp_dir();
        let options = S3Options {
            region: Some("us-east-1".into()),
            ..s3_options(&proxy.url, directory.path())
        };
        let provider = Self { proxy, options, directory, server };
        let store = provider.open(|_, _| None).await;
        for name in ["a", "bb"] {
            store.put_bytes(name, "x".into()).await.expect("written");
        }
        provider
    }

    async fn open(&self, rewrite: fn(&str, u16) -> Option<String>) -> S3Store {
        self.proxy.set(ProxyFault::Rewrite(rewrite));
        Box::pin(S3Store::open(BUCKET, "p", &self.options)).await.expect("a store")
    }
}

fn rejection(status: u16, code: &str) -> String {
    response(status, &format!("<Error><Code>{code}</Code></Error>"))
}

/// A truncated page with the object `a`.
fn first_page(token: &str) -> String {
    let content = format!("{TRUNCATED}{token}<Contents><Key>p/a</Key></Contents>");
    response(200, &format!("<ListBucketResult>{content}</ListBucketResult>"))
}

/// Makes the agent list versions, and answers with `content`.
fn versions(request: &str, content: &str) -> Option<String> {
    if request.contains("?object-lock") {
        return Some(rejection(403, "AccessDenied"));
    }
    let page = format!("<ListVersionsResult>{content}</ListVersionsResult>");
    request.contains("?versions").then(|| response(200, &page))
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug, E: std::fmt::Display>(result: Result<T, E>, cause: &str) {
    let error = result.expect_err(cause).to_string();
    assert!(error.contains(cause), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_listing_is_continued_or_fails() {
    const TOKEN: &str = "<NextContinuationToken>t</NextContinuationToken>";
    let provider = Provider::start().await;
    let no_token = provider.open(|request, _| {
        (request.contains("prefix=") && !request.contains("marker=")).then(|| first_page(""))
    });
    assert_eq!(no_token.await.list().await.expect("listed").len(), 2);
    let same_token =
        provider.open(|request, _| request.contains("list-type=2").then(|| first_page(TOKEN)));
    assert_eq!(same_token.await.list().await.expect("listed").len(), 2);
    let same_page = provider.open(|_, _| Some(first_page(""))).await;
    assert_fails(same_page.list().await, "list: the listing is truncated");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_version_listing_is_continued_or_fails() {
    const PAGE: &str = "<IsTruncated>true</IsTruncated><NextKeyMarker>p/a</NextKeyMarker>\
                        <NextVersionIdMarker>1</NextVersionIdMarker>";
    let provider = Provider::start().await;
    let no_marker = provider.open(|request, _| versions(request, TRUNCATED)).await;
    assert_fails(no_marker.list().await, "list versions: the listing is truncated");
    let same_page = provider.open(|request, _| versions(request, PAGE)).await;
    assert_fails(same_page.list().await, "list versions: the listing is truncated");
    let no_second_page = provider.open(|request, _| match request.contains("key-marker=") {
        true => Some(rejection(400, "InvalidArgument")),
        false => versions(request, PAGE),
    });
    assert_fails(no_second_page.await.list().await, "InvalidArgument");
    let needs_both_markers = provider.open(|request, _| {
        versions(request, if request.contains("version-id-marker=1") { "" } else { PAGE })
    });
    assert_eq!(needs_both_markers.await.list().await.expect("listed").len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_store_may_still_have_locked_backups() {
    let provider = Provider::start().await;
    let busy = provider.open(|request, _| {
        if request.contains("?object-lock") {
            // The SDK would spend many seconds on retrying a 503.
            Some(rejection(520, "Unknown"))
        } else {
            versions(request, TRUNCATED)
        }
    });
    assert_fails(busy.await.list().await, "list versions");
}

fn denied(request: &str) -> String {
    if request.starts_with("HEAD") { response(403, "") } else { rejection(403, "AccessDenied") }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_403_means_missing_only_if_a_listing_confirms_it() {
    let provider = Provider::start().await;
    let store = provider.open(|request, status| (status == 404).then(|| denied(request))).await;
    // The name is a prefix of `bb`, which exists.
    assert_eq!(store.stat("b").await.expect("missing"), None);
    assert_eq!(store.observe("b").await.expect("missing"), None);
    assert_eq!(store.locked_until("b").await.expect("missing"), None);
    assert_eq!(provider.proxy.n_refused(), 3);

    let store = provider.open(|request, _| request.contains("/p/a").then(|| denied(request))).await;
    assert_fails(store.stat("a").await, "permission: access denied (HTTP 403)");
    assert_fails(store.observe("a").await, "permission: AccessDenied (HTTP 403)");
    assert_fails(store.locked_until("a").await, "HTTP 403");

    let store = provider.open(|request, _| Some(denied(request))).await;
    assert_fails(store.stat("b").await, "AccessDenied");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_checksum_header_is_distinguished_from_a_wrong_secret() {
    fn reject(request: &str, _: u16) -> Option<String> {
        request.contains("x-amz-checksum").then(|| rejection(403, "SignatureDoesNotMatch"))
    }
    let mut provider = Provider::start().await;
    let store = provider.open(reject).await;
    for name in ["c", "d"] {
        store.put_bytes(name, "x".into()).await.expect("written");
    }
    assert_eq!(provider.proxy.n_refused(), 1, "the result must be cached");

    provider.options.checksum = S3Checksum::Crc32c;
    let store = provider.open(reject).await;
    assert_fails(store.put_bytes("c", "x".into()).await, "--s3-checksum none");

    std::fs::write(key_files(provider.directory.path()).1, "wrong").expect("written");
    let store = provider.open(|_, _| None).await;
    let error = store.put_bytes("c", "x".into()).await.expect_err("rejected").to_string();
    assert!(error.contains("SignatureDoesNotMatch") && !error.contains("checksum"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_completion_response_succeeds_only_if_the_object_is_stored() {
    let provider = Provider::start().await;
    let file = provider.directory.path().join("large");
    let facts = |sha256: &str| ObjectFacts { size: 17 << 20, sha256: sha256.to_owned() };
    std::fs::write(&file, vec![0_u8; 17 << 20]).expect("written");
    // The server completes the upload, but the agent gets the response that a retry would get.
    let store = provider
        .open(|request, _| {
            let is_completion = request.starts_with("POST") && request.contains("uploadId=");
            is_completion.then(|| rejection(404, "NoSuchUpload"))
        })
        .await;
    store.put_file("c", &file, &facts("01")).await.expect("complete");
    assert_eq!(provider.proxy.n_refused(), 1);

    // The earlier object has the same name and size.
    let completion = format!("POST /{BUCKET}/p/c?uploadId=").leak();
    provider.proxy.set(ProxyFault::Refuse(completion, 404, "NoSuchUpload"));
    assert_fails(store.put_file("c", &file, &facts("02")).await, "NoSuchUpload");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redirect_names_the_region() {
    let provider = Provider::start().await;
    let store = provider.open(|_, _| {
        let header = "\r\nx-amz-bucket-region: eu-west-1\r\n";
        Some(rejection(301, "PermanentRedirect").replacen("\r\n", header, 1))
    });
    assert_fails(store.await.list().await, "--s3-region eu-west-1");
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_follows_the_error_code_and_not_the_message() {
    let provider = Provider::start().await;
    let store = provider.open(|request, _| {
        let body =
            "<Error><Code>AccessDenied</Code><Message>SignatureDoesNotMatch</Message></Error>";
        request.contains("x-amz-checksum").then(|| response(403, body))
    });
    assert_fails(store.await.put_bytes("c", "x".into()).await, "AccessDenied");
    let store = provider.open(|_, _| Some(rejection(403, "PathStyleDomainForbidden"))).await;
    assert_fails(store.list().await, "--s3-path-style false");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_addressing_style_follows_the_error_code() {
    let provider = Provider::start().await;
    // The bucket is the first label of the endpoint's host.
    let store = Box::pin(S3Store::open("127", "p", &provider.options)).await.expect("a store");
    let endpoint = format!("--s3-endpoint {}", provider.proxy.url.replacen("127.", "", 1));
    for (status, code, expected) in [
        (403, "AccessDenied", String::new()),
        (403, "VirtualHostDomainRequired", "--s3-path-style false".to_owned()),
        (404, "NoSuchKey", format!("{endpoint} --s3-path-style false")),
    ] {
        provider.proxy.set(ProxyFault::Refuse("GET", status, code));
        let settings = store.required_settings().await.into_iter();
        let flags: Vec<_> = settings.map(|it| format!("{} {}", it.flag, it.value)).collect();
        assert_eq!(flags.join(" "), expected);
        assert_fails(store.list().await, &expected);
    }
}

/// The upload takes 48 s, and the listing over 12 s.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_transfer_times_out_only_if_it_stalls() {
    let mut provider = Provider::start().await;
    provider.options.timeout = Duration::from_secs(10);
    let store = provider.open(|_, _| None).await;
    let directory = provider.server.bucket().join("p").join("d".repeat(200));
    std::fs::create_dir(&directory).expect("a directory");
    for n in 0..900 {
        std::fs::write(directory.join(format!("{n:0200}")), "").expect("written");
    }
    provider.proxy.set(ProxyFault::Slow);
    let (put, listed) = tokio::join!(store.put_bytes("c", vec![7; 3 << 19].into()), store.list());
    put.expect("uploaded");
    assert!(listed.expect("listed").len() > 900);
    provider.proxy.set(ProxyFault::Hang);
    assert_fails(store.put_bytes("c", vec![7; 3 << 19].into()).await, "--store-timeout");
}

/// The ETag of unchanged content changes if an object is copied onto itself, or re-encrypted.
#[tokio::test(flavor = "multi_thread")]
async fn writes_stay_conditional_after_a_failed_condition() {
    let provider = Provider::start().await;
    let store =
        provider.open(|_, status| (status == 412).then(|| rejection(412, "PreconditionFailed")));
    let store = store.await;
    let outdated = Observed { bytes: "x".into(), etag: Some("\"0123\"".into()) };
    assert!(store.replace("a", "y".into(), Some(&outdated)).await.expect("written"));
    assert_eq!(provider.proxy.n_refused(), 1);
    assert!(!store.replace("a", "z".into(), Some(&outdated)).await.expect("rejected"));
    assert_eq!(provider.proxy.n_refused(), 2, "the server must evaluate the second condition too");
    assert_eq!(store.get_bytes("a", 1).await.expect("read"), "y");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_profile_that_signs_in_is_rejected_with_a_remedy_that_works() {
    let provider = Provider::start().await;
    let (url, config) = (&provider.proxy.url, provider.directory.path().join("config"));
    let sso = format!(
        "sso_start_url = {url}\nsso_region = us-east-1\nsso_account_id = 1\nsso_role_name = r"
    );
    let with_profile = |agent: Agent| {
        agent
            .with("--s3-region", "us-east-1")
            .with_variable("AWS_CONFIG_FILE", text(&config))
            .with_variable("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")
            .with_variable("AWS_EC2_METADATA_DISABLED", "true")
    };
    let agent = with_profile(Agent::default().with("--store", &format!("s3://{BUCKET}/q")));
    let agent = agent.with("--s3-endpoint", url);
    for profile in ["login_session = arn:aws:iam::1:user/me", &sso] {
        std::fs::write(&config, format!("[default]\n{profile}\n")).expect("written");
        let error = agent.backup(&["list"]).await.fails(6).stderr;
        assert!(error.contains("signs in with SSO") && !error.contains("cargo"), "{error}");
        assert!(error.contains("hint: Pass access keys"), "{error}");
    }
    with_profile(Agent::with_s3_at(url, "q")).backup(&["list"]).await.ok();
    let (id, key) = key_files(provider.directory.path());
    agent.with_key_files(id, key).backup(&["list"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_outside_aws_does_not_ask_ec2_for_its_region() {
    let server = StrictS3::start().await;
    let metadata = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = metadata.local_addr().expect("its address");
    let mut list = Agent::with_s3_at(&server.url, "prod").command(&["backup", "list"]);
    list.env_remove("AWS_REGION").env_remove("AWS_EC2_METADATA_DISABLED");
    list.env("AWS_EC2_METADATA_SERVICE_ENDPOINT", format!("http://{address}"));
    let listed = tokio::task::spawn_blocking(move || testbed::output(&mut list));
    listed.await.expect("the command has run").expect("a listing");
    metadata.set_nonblocking(true).expect("a socket option");
    assert!(metadata.accept().is_err(), "the agent connected to the metadata service");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_outside_aws_is_asked_for_its_region() {
    let server = StrictS3::start_in("eu-west-1").await;
    Agent::with_s3_at(&server.url, "prod").backup(&["list"]).await.ok();
}
