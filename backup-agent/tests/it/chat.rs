//! Notifications in Slack, DingTalk, WeCom and Feishu, against a mock on loopback.

use futures::future::join_all;

use crate::support::ChatService::{Dingtalk, Feishu, Slack, Wecom};
use crate::support::{
    Agent, Chat, ChatFault, ChatService, Cluster, Observed, S3Server, YEARLY, temp_dir, text,
};

const FORMATS: [(ChatService, &str); 4] =
    [(Slack, "slack"), (Dingtalk, "DingTalk"), (Wecom, "wecom"), (Feishu, "lark")];

/// Runs a backup that fails at once, with a long message that has mentions in it. Returns the log.
async fn fail_a_backup(chat: &Chat, flags: &[&str]) -> String {
    let directory = temp_dir();
    let missing = directory.path().join(format!("<!channel><@all>{}", "/集群".repeat(400)));
    let agent = Agent::with_directory(directory.path())
        .with("--endpoints", "http://127.0.0.1:1")
        .with("--spool-dir", text(directory.path()))
        .with("--heartbeat-url-file", text(&missing))
        .with("--notify-url-file", chat.url_file());
    let log = agent.run(&[&["backup", "now"], flags].concat()).await.fails(1).stderr;
    assert!(!log.contains(Chat::TOKEN) && !log.contains('\x1b'), "{log}");
    log
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_arrives_once_in_every_service_despite_its_rate_limit() {
    join_all(FORMATS.map(async |(service, format)| {
        let chat = Chat::start(service, ChatFault::RateLimited).await;
        let log = fail_a_backup(&chat, &["--notify-format", format]).await;
        assert!(!log.contains("cannot post"), "{log}");
        let [message] = &chat.messages()[..] else { panic!("{service:?}: {:?}", chat.messages()) };
        assert!(message.contains("Backup failed (") && message.contains("集群"), "{message}");
        assert!(message.contains("!channel") && !message.contains('<'), "{message}");
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejection_is_an_error_with_its_cause() {
    let cases = [
        (Slack, "slack", ChatFault::Revoked, "answered 404: no_service", 3),
        (Dingtalk, "dingtalk", ChatFault::Revoked, "(code 400101)", 1),
        (Wecom, "wecom", ChatFault::Revoked, "invalid token …", 1),
        (Feishu, "feishu", ChatFault::Revoked, "(code 19001)", 1),
        (Dingtalk, "dingtalk", ChatFault::NeedsSignature, "set the keyword Quorate", 1),
        (Feishu, "feishu", ChatFault::NeedsSignature, "set the keyword Quorate", 1),
        (Wecom, "generic", ChatFault::None, "invalid message type (code 40008); if", 1),
        (Feishu, "generic", ChatFault::None, "set --notify-format", 1),
    ];
    join_all(cases.map(async |(service, format, fault, cause, n_requests)| {
        let chat = Chat::start(service, fault).await;
        let log = fail_a_backup(&chat, &["--notify-format", format]).await;
        let line = log.lines().find(|line| line.contains("cannot post the notification"));
        assert!(line.is_some_and(|line| line.contains("ERROR") && line.contains(cause)), "{log}");
        assert_eq!(chat.n_requests(), n_requests, "{log}");
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_service_reports_a_rejection_in_its_status() {
    let chat = Chat::start(Dingtalk, ChatFault::None).await;
    let directory = temp_dir();
    let agent = Agent::with_directory(directory.path())
        .with("--endpoints", "http://127.0.0.1:1")
        .with("--spool-dir", text(directory.path()))
        .with("--notify-url-file", chat.url_file());
    // The failure is held back for twice as long as an outage takes to be reported.
    let agent = agent.with("--overdue-after", "3s").with("--lease-duration", "3s");
    let running = Observed::start(&agent, &YEARLY);
    running.until(|status| status["last_notification_error"].to_string().contains("400105")).await;
    running.assert_metrics(&["notification_failing 1"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_saves_a_webhook_that_accepts_its_test_message() {
    let (mut cluster, s3) = (Cluster::start("3.7.4", 1).await, S3Server::start().await);
    let root = temp_dir();
    std::fs::create_dir(root.path().join("etc")).expect("created");
    let on_host = |agent: Agent| {
        let agent = agent.with_variable("AWS_EC2_METADATA_DISABLED", "true");
        agent
            .with_variable("QUORATE_HOST_ROOT", text(root.path()))
            .with_variable("TMPDIR", text(root.path()))
    };
    let chat = Chat::start(Feishu, ChatFault::None).await;
    let setup = on_host(Agent::with_s3(&s3, "p"))
        .with("--s3-region", "us-east-1")
        .with("--encrypt-to", "none")
        .at(&cluster)
        .with("--notify-url-file", chat.url_file());
    let planned = setup.backup(&["setup", "--dry-run", "-v"]).await.ok().stdout;
    assert!(
        planned.contains("Alerts     to 127.0.0.1") && !planned.contains(Chat::TOKEN),
        "{planned}"
    );
    assert_eq!(chat.n_requests(), 0);

    setup.backup(&["setup", "--yes"]).await.fails_with(7, "set --notify-format");
    assert_eq!(root.path().join("etc").read_dir().expect("a directory").count(), 0);

    let done =
        setup.backup(&["setup", "--yes", "--notify-format=feishu", "--output=json"]).await.ok();
    assert_eq!(done.json()["is_test_message_sent"], true);
    assert!(chat.messages().concat().starts_with("Quorate: Test message"), "{:?}", chat.messages());

    // A later run leaves the webhook alone, also if a variable names its file.
    let settings = root.path().join("etc/default/quorate-backup-agent");
    let saved = std::fs::read_to_string(&settings).expect("the settings");
    let variable = format!("{saved}QUORATE_BACKUP_NOTIFY_URL_FILE={}\n", chat.url_file());
    std::fs::write(&settings, variable).expect("written");
    let again = on_host(Agent::default()).backup(&["setup", "--dry-run"]).await.ok().stdout;
    assert!(again.contains("need no changes") && !again.contains("test message"), "{again}");

    std::fs::write(&settings, saved).expect("written");
    cluster.kill(0);
    on_host(Agent::default()).backup(&["now"]).await.fails(5);
    assert!(chat.messages()[1].starts_with("Quorate: Backup failed"), "{:?}", chat.messages());
}
