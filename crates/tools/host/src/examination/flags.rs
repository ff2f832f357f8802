//! Finds the flags that the server has rejected, and where they are written. Only the server knows which flags it has,
//! so this starts from its message.

use crate::examination::fault::Fault;
use crate::examination::files::are_settings_newer;
use crate::examination::log::Message;
use crate::examination::reasons::{CONFLICT, INVALID_SETTING, Next, Reason, UNKNOWN_FLAG};
use crate::examination::settings::{self, Form, written_in};
use crate::examination::upgrade::edits_for_rejected;
use crate::installation::Installation;
use crate::installation::syntax::flag_name;

pub(crate) fn check(member: &Installation, logged: &Reason, message: &Message) -> Option<Fault> {
    if *logged == INVALID_SETTING {
        return invalid_value(member, message);
    }
    let mut words =
        message.text.split(|letter: char| !letter.is_alphanumeric() && !"-_".contains(letter));
    if *logged == CONFLICT {
        let (variable, flag) = words.find_map(|word| Some((word, flag_name(word)?)))?;
        let file = written_in(member, None, &format!("{variable}="));
        let place = file.map_or_else(String::new, |file| format!(" from {}", file.display()));
        let fault = Fault::of(logged).cause(format!("both --{flag} and {variable} are set"));
        return Some(fault.fix(format!("Remove {variable}{place}, or else the flag.")));
    }
    let name = words.find(|word| word.starts_with('-')).filter(|_| *logged == UNKNOWN_FLAG)?;
    let name = name.trim_start_matches('-');
    let cause = format!("this release has no flag --{name}");
    let all = settings::of(member);
    let Some(setting) =
        all.iter().find(|setting| setting.name == name && setting.form == Form::Flag)
    else {
        // Detection leaves out secrets, and the flags beside a config file.
        let is_gone = !member.has_unknown_settings
            && member.value("config-file").is_empty()
            && !name.contains("discovery")
            && written_in(member, None, &format!("-{name}")).is_none()
            && are_settings_newer(member, message.at);
        let past = Fault::past(logged, &format!("it had the unknown flag --{name}"));
        return Some(if is_gone { past } else { Fault::of(logged).cause(cause) });
    };
    if name == "enable-v2" && setting.is_on() {
        let place = settings::place(member, setting);
        let fix = format!(
            "etcd 3.6 has no v2 API. If applications use it, install etcd 3.5 again. Otherwise remove --{name} from {place}."
        );
        return Some(Fault::of(logged).cause(cause).fix(fix));
    }
    // The server stops at the first unknown flag. If an upgrade has removed that one, it may have removed more.
    let fix = edits_for_rejected(member, &all, setting).unwrap_or_else(|| {
        format!(
            "In {}: correct --{name}, or remove it if it is obsolete.",
            settings::place(member, setting)
        )
    });
    Some(Fault { next: Next::Edit(name.to_owned()), ..Fault::of(logged).cause(cause).fix(fix) })
}

fn invalid_value(member: &Installation, message: &Message) -> Option<Fault> {
    let (value, name) = rejected_setting(&message.text)?;
    let is_gone = !member.has_unknown_settings
        && !name.contains("discovery")
        && member.value(&name) != value
        && are_settings_newer(member, message.at);
    if is_gone {
        return Some(Fault::past(&INVALID_SETTING, &format!("--{name} had an invalid value")));
    }
    let fix = format!("Correct it in {}.", settings::place_of(member, &name));
    let fault = Fault::of(&INVALID_SETTING).cause(format!("--{name} has an invalid value"));
    Some(Fault { next: Next::Edit(name), ..fault.fix(fix) })
}

/// The value and the name in `invalid value "8GB" for flag -quota-backend-bytes: parse error`, or `for ETCD_…`.
fn rejected_setting(message: &str) -> Option<(&str, String)> {
    let (value, rest) = message.split_once("invalid value \"")?.1.split_once("\" for ")?;
    // Go has escaped such a value, so it cannot be compared.
    if value.contains('\\') {
        return None;
    }
    let word = rest.split(':').next()?;
    Some((value, word.strip_prefix("flag -").map(str::to_owned).or_else(|| flag_name(word))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rejected_setting_is_read_from_the_message() {
        let quota = Some(("8GB", "quota-backend-bytes".to_owned()));
        for (message, expected) in [
            (r#"invalid value "8GB" for flag -quota-backend-bytes: parse error"#, &quota),
            (
                r#"failed to verify flags: invalid value "8GB" for ETCD_QUOTA_BACKEND_BYTES: parse error"#,
                &quota,
            ),
            (r#"invalid value "8\r" for flag -max-wals: parse error"#, &None),
            ("failed to verify flags: unknown auto-compaction-mode", &None),
        ] {
            assert_eq!(rejected_setting(message), *expected, "{message}");
        }
    }
}
