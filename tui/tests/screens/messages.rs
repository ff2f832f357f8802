//! Checks that long messages and keys that are not text stay readable, and that secrets stay hidden.

use quorate_observe::samples;
use quorate_tui::actions::Draft;
use quorate_tui::app::{Location, Message};
use quorate_tui::query::KeyValue;

use super::session::{SECRET_KEY, Session};

fn small() -> Session {
    Session::new(samples::healthy(), 60, 20)
}

#[test]
fn long_messages_are_not_cut_off() {
    let message = format!("{}and this is the end", "a very long explanation, ".repeat(8));
    small().on_reply(Message::Notice(message.clone())).shows(&message);
    for keys in [":key /a\n", "5", "6", "7", ":del /a\n"] {
        let mut session = small();
        session.error = Some(message.clone());
        session.press(keys).shows(&message);
    }
    small().press(":write\n:edit /binary\n").shows("cannot edit a binary value").shows("KEY <FILE");
}

/// On the smallest terminal, scrolling reveals every word of a finding.
#[test]
fn a_finding_can_be_read_to_its_end() {
    let mut session = Session::new(samples::nospace(), 60, 14).press("2\t");
    let finding = session.app.world.report.findings[0].clone();
    let mut seen = String::new();
    for _ in 0..30 {
        seen += &session.text();
        session = session.press("j");
    }
    for word in [finding.title, finding.evidence, finding.advice].join(" ").split_whitespace() {
        assert!(seen.contains(word), "{word:?} is missing: {seen}");
    }
}

#[test]
fn a_deleted_key_that_is_not_text_can_be_opened_and_restored() {
    let session = Session::new(samples::healthy(), 120, 40).press(":key $'/gone\\xff'\n");
    assert_eq!(session.app.screen().location(), Location::Key(b"/gone\xff".into()));
    session.shows("DELETED at revision").press("a\n").shows("Plan: create /gone\\xff");
}

#[test]
fn the_diff_of_an_edit_hides_secrets() {
    let plan = |key: &str| {
        let was = KeyValue { key: key.into(), value: "hunter2".into(), ..KeyValue::default() };
        let edited = Message::Edited(Ok(Box::new(Draft { was, text: "swordfish".into() })));
        Session::healthy().press(":write\n").on_reply(edited)
    };
    plan("/app/word").shows("CHANGES - hunter2 + swordfish IMPACT");
    let secret = plan("/registry/secrets/default/db");
    secret
        .shows("2 lines removed or added; the value is hidden")
        .lacks("hunter2")
        .lacks("swordfish");
}

#[test]
fn a_secret_is_hidden_under_any_prefix() {
    let open = format!(":key {SECRET_KEY}\n");
    let ways = [
        open.clone(),
        format!("{open}v"),
        format!("{open}vvv"),
        format!("{open}\t"),
        format!("{open}Ce"),
        format!("{open}["),
        // The plan that restores the previous version, and its commands.
        format!("{open}[a\nc"),
        // From the watch screen.
        format!(":watch {SECRET_KEY}\n\n"),
    ];
    for keys in ways {
        let session = Session::new(samples::healthy(), 160, 45).press(&keys);
        let all = format!("{} {:?} {:?}", session.text(), session.copied, session.written);
        assert!(all.contains("hidden") && !all.contains("hunter"), "{keys:?}: {all}");
    }
    let session = Session::new(samples::healthy(), 160, 45).press(&open).press("xe");
    assert!(session.text().contains("hunter7") && session.written[0].1.contains("hunter7"));
}

#[test]
fn an_encrypted_secret_names_its_key_and_stays_hidden_after_decryption() {
    let open = ":key /kubernetes.io/secrets/default/encrypted\n";
    let session = Session::new(samples::healthy(), 160, 45).press(open);
    session.shows("(encrypted with aescbc, key k1: to decrypt it, pass");

    let file = tempfile::NamedTempFile::new().unwrap();
    let provider = "{aescbc: {keys: [{name: k1, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}";
    std::fs::write(
        &file,
        format!("kind: EncryptionConfiguration\nresources: [{{providers: [{provider}]}}]"),
    )
    .unwrap();
    let press = |keys: &str| {
        let mut session = Session::new(samples::healthy(), 160, 45);
        session.app.world.settings.encryption =
            quorate_kubernetes::EncryptionConfig::load(Some(file.path())).unwrap();
        let session = session.press(open).press(keys);
        format!("{} {:?} {:?}", session.text(), session.copied, session.written)
    };
    for keys in ["", "v", "\t", "Ce", "[a\nc"] {
        let all = press(keys);
        assert!(all.contains("hidden") && !all.contains("hunter"), "{keys:?}: {all}");
    }
    let revealed = press("x");
    assert!(
        revealed
            .contains("data: a: hunter2 kind: Secret metadata: # managedFields folded: m name: a"),
        "{revealed}"
    );
    assert!(press("xv").contains("managedFields: - manager: m"));
}

#[test]
fn a_plan_starts_with_its_impact() {
    let text = Session::new(samples::healthy(), 160, 45).press(":defrag\n").text();
    let sections = ["IMPACT", "CHECKS", "STEPS", "ROLLBACK"].map(|label| text.find(label));
    assert!(sections[0].is_some() && sections.is_sorted(), "{text}");
}
