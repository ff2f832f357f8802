//! Finds the member that an argument means, by its name or its hexadecimal ID.

use crate::connect::Session;
use crate::failure::{Failure, Outcome};
use quorate_advice::text::printable;
use quorate_client::proto::etcdserverpb as pb;

/// The ID of the member that `word` means in the session's cluster.
pub async fn resolve(word: &str, session: &Session) -> Outcome<u64> {
    let find_in = |list: &pb::MemberListResponse| {
        find(word, list.members.iter().map(|member| (member.id, member.name.as_str())))
    };
    let cluster = session.client.cluster();
    // The local list needs no quorum, but may lack a member that has just been added.
    let mut found = find_in(&cluster.member_list_local().await?);
    if found.is_err()
        && let Ok(current) = cluster.member_list().await
    {
        found = find_in(&current);
    }
    found.map_err(Failure::bad_args)
}

/// `members` yields IDs and names. The error lists the members that could be meant.
pub fn find<'a>(word: &str, members: impl Iterator<Item = (u64, &'a str)>) -> Result<u64, String> {
    let as_id = crate::go::parse_uint(word, 16).ok();
    // A member that has never started has an empty name, which an unset shell variable must not select.
    let (meant, others): (Vec<_>, Vec<_>) =
        members.partition(|(id, name)| Some(*id) == as_id || (*name == word && !word.is_empty()));
    match meant.as_slice() {
        [(id, _)] => Ok(*id),
        [] => Err(format!("there is no member {word:?}. The members are {}", describe(&others, 0))),
        // With leading zeros, an ID differs from a name that looks like it.
        _ => Err(format!(
            "{word:?} is ambiguous. Pass one of these IDs: {}",
            describe(&meant, word.len() + 1)
        )),
    }
}

fn describe(members: &[(u64, &str)], digits_min: usize) -> String {
    let one = |(id, name): &(u64, &str)| {
        let name =
            if name.is_empty() { "unstarted".to_owned() } else { printable(name.as_bytes()) };
        format!("{name} ({id:0digits_min$x})")
    };
    Vec::from_iter(members.iter().map(one)).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBERS: [(u64, &str); 6] =
        [(0xa1, "cp1"), (0xb2, "a1"), (0xc3, "twin"), (0xd4, "twin"), (0xe5, ""), (0xf6, "cafe")];

    fn member(word: &str) -> Result<u64, String> {
        find(word, MEMBERS.into_iter())
    }

    #[test]
    fn a_name_or_an_id_selects_a_member() {
        for (word, id) in [("cp1", 0xa1), ("0a1", 0xa1), ("B2", 0xb2), ("e5", 0xe5), ("cafe", 0xf6)]
        {
            assert_eq!(member(word), Ok(id), "{word}");
        }
        assert_eq!(find("a1", [(0xa1, "a1")].into_iter()), Ok(0xa1));
    }

    #[test]
    fn an_ambiguous_word_is_rejected_with_ids_that_are_not() {
        let error = member("a1").unwrap_err();
        assert_eq!(error, "\"a1\" is ambiguous. Pass one of these IDs: cp1 (0a1), a1 (0b2)");
        assert!(member("twin").unwrap_err().contains("ambiguous"));
    }

    #[test]
    fn an_unknown_word_is_rejected_with_the_names() {
        for word in ["cp9", "99", ""] {
            let error = member(word).unwrap_err();
            assert!(
                error.contains("are cp1 (a1), ") && error.contains("unstarted (e5)"),
                "{error}"
            );
        }
    }
}
