//! The message formats of chat services, and how each reports a rejection.
//!
//! All agents share a bot's rate limit. DingTalk blocks a bot for 10 minutes once it exceeds its limit. Feishu
//! accepts 100 messages a minute and 5 a second, and can accept fewer on the hour and the half hour.

use std::time::Duration;

use serde_json::{Map, Value, json};

/// Starts every message to a bot. DingTalk and Feishu can be set to accept only messages with a keyword.
const KEYWORD: &str = "Quorate";
/// WeCom's limit. DingTalk and Feishu accept requests of 20 kB.
const BOT_TEXT_BYTES_MAX: usize = 2048;
const ELLIPSIS: &str = "…";
/// DingTalk and WeCom accept 20 messages a minute.
const RATE_LIMIT_PAUSE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// JSON with every field of the event, for Slack and any other receiver. Alias: slack
    #[value(alias = "slack")]
    Generic,
    /// A DingTalk custom bot
    Dingtalk,
    /// A WeCom group bot
    Wecom,
    /// A Feishu or Lark custom bot. Alias: lark
    #[value(alias = "lark")]
    Feishu,
}

/// Why a request was not accepted.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rejection {
    /// Quotes the service, so it may contain anything.
    pub reason: String,
    pub advice: Option<&'static str>,
    /// Set if the same message may be accepted later.
    pub retry_after: Option<Duration>,
}

impl Format {
    pub(super) fn of_host(host: &str) -> Self {
        match host.trim_end_matches('.').to_ascii_lowercase().as_str() {
            "oapi.dingtalk.com" | "oapi.dingtalk.io" => Self::Dingtalk,
            "qyapi.weixin.qq.com" => Self::Wecom,
            "open.feishu.cn" | "open.larksuite.com" => Self::Feishu,
            _ => Self::Generic,
        }
    }

    pub(super) fn content_type(self) -> &'static str {
        match self {
            Self::Generic => "application/json",
            // DingTalk asks for the charset.
            _ => "application/json; charset=utf-8",
        }
    }

    /// The request body for an event's fields. No text in them can mention a user.
    pub(super) fn payload(self, fields: &Map<String, Value>) -> String {
        let text = fields.get("text").and_then(Value::as_str).unwrap_or_default();
        let payload = match self {
            Self::Generic => {
                // Slack would render `<!channel>` as a mention and `<url|label>` as a link.
                let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                let mut fields = fields.clone();
                fields.extend([("text".into(), text.into()), ("mrkdwn".into(), false.into())]);
                Value::Object(fields)
            }
            Self::Dingtalk | Self::Wecom => {
                json!({"msgtype": "text", "text": {"content": bot_text(text)}})
            }
            Self::Feishu => json!({"msg_type": "text", "content": {"text": bot_text(text)}}),
        };
        payload.to_string()
    }

    /// Reads a response's body. The bots reject a message with HTTP 200, so only their code 0 confirms a delivery.
    pub(super) fn rejection(self, body: &[u8]) -> Option<Rejection> {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        // Feishu's older responses have only `StatusCode`.
        let fields = [("errcode", "errmsg"), ("code", "msg"), ("StatusCode", "StatusMessage")];
        let result = fields.into_iter().find_map(|(field, message)| {
            Some((field, body[field].as_i64()?, body[message].as_str().unwrap_or_default()))
        });
        let Some((field, code, message)) = result else {
            return (self != Self::Generic).then(|| Rejection {
                reason: "the response does not confirm the delivery".to_owned(),
                advice: Some("check the URL and --notify-format"),
                retry_after: None,
            });
        };
        let is_error = match (self, field) {
            // A generic receiver may be a relay to a bot. Others report success with a code such as 1, 200 or 20000.
            (Self::Generic, "errcode") => code != 0 && code != 200,
            (Self::Generic, _) => matches!(code, 9499 | 19000..20000),
            _ => code != 0,
        };
        let advice = match (self, code) {
            (Self::Generic, _) => {
                Some("if this is a DingTalk, WeCom or Feishu bot, set --notify-format")
            }
            (Self::Dingtalk, 310_000) | (Self::Feishu, 19021 | 19022 | 19024) => Some(
                "in the bot's security settings, set the keyword Quorate or allow this host's IP address, and turn signatures off",
            ),
            _ => None,
        };
        let is_busy = matches!(
            (self, code),
            (Self::Dingtalk, -1 | 410_100) | (Self::Wecom, -1 | 45009) | (Self::Feishu, 11232)
        );
        let retry_after = is_busy.then_some(RATE_LIMIT_PAUSE);
        is_error.then(|| Rejection {
            reason: format!("{message} (code {code})"),
            advice,
            retry_after,
        })
    }
}

fn bot_text(text: &str) -> String {
    // `<@user>` and `<at user_id="all">` are mentions, and plain text has no escape for them.
    let mut text = format!("{KEYWORD}: {}", text.replace('<', "‹"));
    if text.len() > BOT_TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(BOT_TEXT_BYTES_MAX - ELLIPSIS.len()));
        text.push_str(ELLIPSIS);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generic_receiver_is_rejecting_only_with_a_bots_error_code() {
        for body in ["", "ok", "[1]", r#"{"code":1}"#, r#"{"code":20000}"#, r#"{"errcode":200}"#] {
            assert_eq!(Format::Generic.rejection(body.as_bytes()), None, "{body}");
        }
        for body in [r#"{"errcode":40008}"#, r#"{"code":19002}"#, r#"{"code":9499}"#] {
            assert!(Format::Generic.rejection(body.as_bytes()).is_some(), "{body}");
        }
    }

    #[test]
    fn a_bot_must_confirm_the_delivery() {
        for body in ["", "<html>Sign in</html>", "{}", r#"{"StatusCode":9499}"#] {
            assert!(Format::Feishu.rejection(body.as_bytes()).is_some(), "{body}");
        }
        assert_eq!(Format::Feishu.rejection(br#"{"StatusCode":0}"#), None);
    }

    #[test]
    fn a_bots_text_fits_and_mentions_nobody() {
        for padding in ["", "a", "aa"] {
            let text = bot_text(&format!("<@all>{padding}{}", "集群".repeat(1000)));
            assert!((2046..=2048).contains(&text.len()), "{}", text.len());
            assert!(text.starts_with("Quorate: ‹@all>") && text.ends_with(ELLIPSIS), "{text}");
        }
    }
}
