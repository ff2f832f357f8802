//! The countdown of leases that their owners keep alive.

use std::time::Duration;

use quorate_tui::app::{Effect, Message};
use quorate_tui::query::Query;

use super::session::Session;

/// The first lease has 9 s left whenever it is read, the second 14 s, and the third nearly an hour.
#[test]
fn a_renewed_lease_is_read_again_before_it_seems_to_expire() {
    let mut session = Session::healthy().press(":leases\n");
    for _ in 0..12 {
        session.app.world.now += Duration::from_secs(1);
        let text = session.text();
        assert!((6..=9).any(|left| text.contains(&format!("e007 {left}s"))), "{text}");
        session = session.on_reply(Message::Resized(80, 24));
    }
    let is_reread =
        |effect: &&Effect| matches!(effect, Effect::Ask { question: Query::OneLease { .. }, .. });
    assert_eq!(session.effects.iter().filter(is_reread).count(), 12 / 3 + 12 / 4);
}
