//! With a million keys, the keys screen jumps straight to the last one, uses bounded memory, and skips no key.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crossterm::event::KeyCode;
use quorate_observe::samples;
use quorate_tui::app::{Effect, Message, update};
use quorate_tui::query::{Entry, Found, KeyRow, KeyValue, Query, Reply};

use testbed::thorough;

use super::session::Session;

const N_KEYS: usize = 1_000_000;

/// Keys to page through from each end: several times what is kept in memory.
fn length() -> usize {
    thorough(5_000, 10_000)
}

/// Keys per reply, as in the real worker.
const PAGE: usize = 200;

fn name(number: usize) -> Vec<u8> {
    format!("/many/k{number:06}").into_bytes()
}

/// The index of the first key at or after `key`.
fn number_of(key: &[u8]) -> usize {
    if key.is_empty() || key <= b"/many/".as_slice() {
        return 0;
    }
    let digits = key.strip_prefix(b"/many/k").and_then(|rest| rest.get(..6));
    let number = digits.and_then(|digits| std::str::from_utf8(digits).ok()?.parse::<usize>().ok());
    let number = number.unwrap_or(N_KEYS);
    if name(number).as_slice() < key { number + 1 } else { number }
}

/// Replies as a cluster with these keys would.
fn answer(question: &Query) -> Vec<Entry> {
    let Query::Folder { prefix, from, to, is_from_end } = question else {
        panic!("unexpected query {question:?}")
    };
    if prefix.is_empty() {
        return vec![Entry::Folder { prefix: b"/many/".to_vec(), n_keys: N_KEYS as u64 }];
    }
    let key = |number| Entry::Key(KeyRow { key: name(number), ..KeyRow::default() });
    let end =
        if to == &[0] || to.as_slice() > b"/many/l".as_slice() { N_KEYS } else { number_of(to) };
    let first = number_of(from);
    if *is_from_end {
        let middle = end.saturating_sub(PAGE).max(first);
        let gap = (middle > first).then(|| Entry::Gap {
            from: from.clone(),
            to: name(middle),
            n_keys: (middle - first) as u64,
        });
        return gap.into_iter().chain((middle..end).map(key)).collect();
    }
    let middle = (first + PAGE).min(end);
    let gap = (middle < end).then(|| Entry::Gap {
        from: name(middle),
        to: to.clone(),
        n_keys: (end - middle) as u64,
    });
    (first..middle).map(key).chain(gap).collect()
}

fn press(session: &mut Session, code: KeyCode) {
    let mut waiting = VecDeque::from([Message::Key(code.into())]);
    while let Some(message) = waiting.pop_front() {
        for effect in update(&mut session.app, message) {
            if let Effect::Ask { query_id, question: question @ Query::Folder { .. }, .. } = &effect
            {
                let query_id = *query_id;
                let reply = Ok(Reply::Folder(answer(question)));
                waiting.push_back(Message::Answer { query_id, reply });
            } else {
                session.effects.push(effect);
            }
        }
    }
}

/// The keys that the screen shows.
fn visible(session: &Session) -> Vec<usize> {
    let number = |row: String| {
        let word = row.split_whitespace().find(|word| word.len() == 7 && word.starts_with('k'))?;
        word[1..].parse().ok()
    };
    session.rows().into_iter().filter_map(number).collect()
}

/// The worker waits before it reads a value, so a cancelled read costs the cluster nothing.
#[test]
fn holding_down_leaves_one_read_and_one_value() {
    const N_ROWS: usize = 250;
    let mut session = Session::new(samples::healthy(), 160, 45);
    press(&mut session, KeyCode::Char('4'));
    press(&mut session, KeyCode::Enter);
    let mut reads = BTreeMap::new();
    let mut all_reads = Vec::new();
    for _ in 0..N_ROWS {
        press(&mut session, KeyCode::Down);
        for effect in session.effects.drain(..) {
            match effect {
                Effect::Ask { query_id, question, .. } => {
                    all_reads.push(query_id);
                    reads.insert(query_id, question);
                }
                Effect::Forget(query_id) => drop(reads.remove(&query_id)),
                _ => {}
            }
        }
        assert!(reads.len() <= 1, "{reads:?}");
    }
    assert_eq!(Vec::from_iter(reads.into_values()), [Query::Preview { key: name(N_ROWS - 1) }]);

    // Even if every reply came before its cancellation, only the last would be rendered.
    let value = KeyValue { value: vec![b'x'; 1_000_000], ..KeyValue::default() };
    let mut n_rendered = 0;
    for query_id in all_reads {
        let reply = Ok(Reply::Value(Found::Value(value.clone())));
        let effects = update(&mut session.app, Message::Answer { query_id, reply });
        n_rendered +=
            effects.iter().filter(|effect| matches!(effect, Effect::Render { .. })).count();
    }
    assert_eq!(n_rendered, 1);
}

#[test]
#[ignore = "long"]
fn memory_stays_bounded() {
    // A tall terminal needs fewer pages.
    let mut session = Session::new(samples::healthy(), 80, 600);
    press(&mut session, KeyCode::Char('4'));
    press(&mut session, KeyCode::Enter);
    let mut most = 0;
    let ways = [
        (KeyCode::End, KeyCode::PageUp, N_KEYS - length()..N_KEYS),
        (KeyCode::Home, KeyCode::PageDown, 0..length()),
    ];
    for (end, page, way) in ways {
        press(&mut session, end);
        let mut seen: BTreeSet<usize> = visible(&session).into_iter().collect();
        let nearest = if page == KeyCode::PageUp { N_KEYS - 1 } else { 0 };
        assert!(seen.contains(&nearest), "{end:?} does not lead to key {nearest}");
        let mut n_pages = 0;
        while !(seen.contains(&way.start) && seen.contains(&(way.end - 1))) {
            press(&mut session, page);
            seen.extend(visible(&session));
            most = most.max(session.app.screen().listing(&session.app.world).rows.len());
            n_pages += 1;
            assert!(n_pages < 2 * length() / PAGE, "{page:?} does not arrive: {} seen", seen.len());
        }
        let missed = way.filter(|number| !seen.contains(number)).count();
        assert_eq!(missed, 0, "{page:?} skips keys");
    }
    assert!((1_000..6_000).contains(&most), "{most} rows in memory");
}
