//! Builds the request of each webhook format, and the mail. Pure.

use super::{
    alert::AlertUpdate,
    text::{clipped, event_headline},
};
use data_encoding::BASE64;
use lettre::{
    Message,
    message::header::{ContentType, HeaderName, HeaderValue},
};
use lvs_model::{AlertFormat, Email, Event, EventFormat, short_digest};
use ring::hmac;
use serde_json::{Value, json};
use std::time::{Duration, UNIX_EPOCH};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};
use url::form_urlencoded;

/// WeCom's limit. The other chat services allow more.
const MAX_CHAT_BYTES: usize = 2048;
const MAX_PAGERDUTY_SUMMARY_BYTES: usize = 1024;
const MAX_MAIL_SUBJECT_BYTES: usize = 160;
/// Alertmanager ends a firing alert after four missed repeats, as with Prometheus.
const ALERT_LIFETIME_MS: u64 = 240_000;
/// The last second of the year 9999.
const MAX_UNIX_MS: u64 = 253_402_300_799_000;

/// The parts of a request that depend on the format.
pub(super) struct Payload {
    pub(super) body: Value,
    /// Parameters to add to the URL's query.
    pub(super) query: Option<String>,
}

/// The pause between messages that stays within the service's documented rate limit.
pub(super) fn gap(format: EventFormat) -> Duration {
    Duration::from_millis(match format {
        EventFormat::Json => 0,
        // One a second.
        EventFormat::Slack => 1000,
        // 20 a minute.
        EventFormat::DingTalk | EventFormat::WeCom => 3100,
        // 100 a minute.
        EventFormat::Feishu => 650,
    })
}

/// The request for an event. `secret` signs it for DingTalk and Feishu.
pub(super) fn event(
    format: EventFormat,
    event: &Event,
    secret: Option<&str>,
    now_unix_ms: u64,
) -> Payload {
    let summary = event_headline(event);
    let chat = format!(
        "[lvs-agent] {}: {summary}\n{}, {}",
        event.kind,
        event.node,
        timestamp(event.unix_ms / 1000 * 1000)
    );
    // A zero-width space stops "@all" from becoming a mention and "[a](b)" from becoming a link.
    let chat = chat.replace('@', "@\u{200b}").replace("](", "]\u{200b}(");
    // The chat bots interpret tags such as `<@user>` and `<at>`, and offer no way to escape them.
    let robot_text = || clipped(&chat.replace('<', "＜"), MAX_CHAT_BYTES);
    let body = match format {
        EventFormat::Json => json!(Event { text: summary, ..event.clone() }),
        EventFormat::Slack => {
            let text = chat.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            json!({ "text": text, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false })
        }
        EventFormat::DingTalk | EventFormat::WeCom => {
            json!({ "msgtype": "text", "text": { "content": robot_text() } })
        }
        EventFormat::Feishu => json!({ "msg_type": "text", "content": { "text": robot_text() } }),
    };
    let mut payload = Payload { body, query: None };
    match (format, secret) {
        (EventFormat::DingTalk, Some(secret)) => {
            let sign = signature(secret, &format!("{now_unix_ms}\n{secret}"));
            let sign: String = form_urlencoded::byte_serialize(sign.as_bytes()).collect();
            payload.query = Some(format!("timestamp={now_unix_ms}&sign={sign}"));
        }
        (EventFormat::Feishu, Some(secret)) => {
            let seconds = now_unix_ms / 1000;
            payload.body["timestamp"] = seconds.to_string().into();
            // Feishu uses the string to sign as the key, and signs an empty message.
            payload.body["sign"] = signature(&format!("{seconds}\n{secret}"), "").into();
        }
        _ => {}
    }
    payload
}

/// The request for alerts. PagerDuty takes only one at a time.
pub(super) fn alerts(
    format: AlertFormat,
    updates: &[AlertUpdate],
    routing_key: Option<&str>,
    clocks_unix_ms: [u64; 2],
) -> Payload {
    let body = match format {
        AlertFormat::Alertmanager => {
            updates.iter().map(|update| alertmanager(update, clocks_unix_ms)).collect()
        }
        AlertFormat::PagerDuty => {
            updates.first().map_or_default(|update| pagerduty(update, routing_key))
        }
    };
    Payload { body, query: None }
}

/// The alert must be in its state by both this node's clock and the receiver's.
fn alertmanager(update: &AlertUpdate, [ours, theirs]: [u64; 2]) -> Value {
    let AlertUpdate { alert, is_firing, ended_ms_ago } = update;
    let last_held = ours.min(theirs).saturating_sub(*ended_ms_ago);
    json!({
        "labels": without_nulls(json!({
            "alertname": alert.name,
            "job": "lvs-agent",
            "cluster": alert.cluster,
            "severity": alert.severity,
            "subject": alert.subject,
            "node": alert.node,
            "event": alert.event,
        })),
        "annotations": without_nulls(json!({ "summary": alert.summary, "description": alert.fix })),
        // The start may come from a clock that is ahead, and must not be after the end.
        "startsAt": timestamp(alert.since_unix_ms.min(last_held)),
        "endsAt": timestamp(if *is_firing { ours.max(theirs) + ALERT_LIFETIME_MS } else { last_held }),
    })
}

fn pagerduty(
    AlertUpdate { alert, is_firing, .. }: &AlertUpdate,
    routing_key: Option<&str>,
) -> Value {
    if !is_firing {
        return json!({
            "routing_key": routing_key,
            "event_action": "resolve",
            "dedup_key": alert.key(),
        });
    }
    json!({
        "routing_key": routing_key,
        "event_action": "trigger",
        "dedup_key": alert.key(),
        "client": "lvs-agent",
        "payload": {
            "summary": clipped(&alert.summary, MAX_PAGERDUTY_SUMMARY_BYTES),
            "source": alert.subject,
            "severity": alert.severity,
            "timestamp": timestamp(alert.since_unix_ms),
            "class": alert.name,
            "group": alert.cluster,
            "custom_details": without_nulls(json!({ "node": alert.node, "fix": alert.fix })),
        },
    })
}

/// The mail for an event. Its `Message-ID` is the same on every attempt and node.
pub(super) fn mail(email: &Email, event: &Event) -> Result<Vec<u8>, lettre::error::Error> {
    let Event { id, unix_ms, node, kind, subject, .. } = event;
    let summary = event_headline(event);
    let builder = Message::builder()
        .from(email.from.clone())
        .subject(clipped(&format!("[lvs-agent] {kind}: {summary}"), MAX_MAIL_SUBJECT_BYTES))
        .date(UNIX_EPOCH + Duration::from_millis(MAX_UNIX_MS.min(*unix_ms)))
        .message_id(Some(format!(
            "<{}@{}>",
            short_digest(&format!("{id} {unix_ms} {:?}", email.to)),
            email.from.email.domain()
        )))
        // Keeps vacation responders quiet (RFC 3834).
        .raw_header(HeaderValue::new(
            HeaderName::new_from_ascii_str("Auto-Submitted"),
            "auto-generated".to_owned(),
        ))
        .raw_header(HeaderValue::new(
            HeaderName::new_from_ascii_str("MIME-Version"),
            "1.0".to_owned(),
        ))
        .header(ContentType::TEXT_PLAIN);
    let body = format!(
        "{summary}\n\nKind:    {kind}\nSubject: {subject}\nNode:    {node}\nTime:    {}\n",
        timestamp(*unix_ms)
    );
    email
        .to
        .iter()
        .cloned()
        .fold(builder, |builder, to| builder.to(to))
        .body(body)
        .map(|message| message.formatted())
}

fn signature(key: &str, message: &str) -> String {
    BASE64.encode(
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()), message.as_bytes()).as_ref(),
    )
}

fn timestamp(unix_ms: u64) -> String {
    let time = OffsetDateTime::UNIX_EPOCH + Duration::from_millis(unix_ms.min(MAX_UNIX_MS));
    time.format(&Rfc3339).expect("the year has four digits")
}

fn without_nulls(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    object
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::delivery::alert::Alert;
    use lvs_model::{EventKind, SmtpTls};

    const NOW: u64 = 1_800_000_000_000;

    fn down(text: &str) -> Event {
        Event::new(
            "7".to_owned(),
            NOW,
            &"d1".parse().unwrap(),
            EventKind::ServerDown,
            "http/r1",
            text,
        )
    }

    #[test]
    fn default_body_is_the_event_and_names_its_subject() {
        for (text, sent) in [("is down", "http/r1 is down"), ("http/r1 is down", "http/r1 is down")]
        {
            assert_eq!(event(EventFormat::Json, &down(text), None, NOW).body, json!(down(sent)));
        }
    }

    #[test]
    fn markup_and_mentions_stay_text() {
        let hostile = down("<!channel> @here *a* & <at user_id=\"all\"> [a](b)");
        let slack = event(EventFormat::Slack, &hostile, None, NOW).body;
        let escaped =
            "&lt;!channel&gt; @\u{200b}here *a* &amp; &lt;at user_id=\"all\"&gt; [a]\u{200b}(b)";
        assert_eq!(
            slack["text"],
            format!("[lvs-agent] server-down: http/r1 {escaped}\nd1, 2027-01-15T08:00:00Z")
        );
        assert_eq!(slack["mrkdwn"], false);
        for format in [EventFormat::DingTalk, EventFormat::WeCom, EventFormat::Feishu] {
            let body = event(format, &hostile, None, NOW).body.to_string();
            assert!(
                body.contains("http/r1") && !body.contains('<') && !body.contains("@here"),
                "{body}"
            );
        }
    }

    #[test]
    fn long_texts_fit_the_limits() {
        let long = down(&"故".repeat(1000));
        let wecom = event(EventFormat::WeCom, &long, None, NOW).body;
        assert!((2040..=2048).contains(&wecom["text"]["content"].as_str().unwrap().len()));
        let update =
            AlertUpdate { alert: Alert::from_event("c", &long), is_firing: true, ended_ms_ago: 0 };
        let pagerduty = alerts(AlertFormat::PagerDuty, &[update], Some("k"), [NOW; 2]).body;
        assert!((1020..=1024).contains(&pagerduty["payload"]["summary"].as_str().unwrap().len()));
    }

    /// The expected values are those of `openssl dgst -sha256 -hmac`.
    #[test]
    fn robots_are_signed() {
        let dingtalk = event(EventFormat::DingTalk, &down(""), Some("SECa"), NOW);
        assert_eq!(
            dingtalk.query.unwrap(),
            "timestamp=1800000000000&sign=WOTDTsqF73Fsl6ymhULXUSdTpxQ14zmH8aDqo2wnIuA%3D"
        );
        let feishu = event(EventFormat::Feishu, &down(""), Some("SECa"), NOW).body;
        assert_eq!(
            [&feishu["timestamp"], &feishu["sign"]],
            ["1800000000", "X+U0n5qVyPa50Ezqx8OBW9LeAQfGpi+xkkmTOL7Xfnk="]
        );
    }

    #[test]
    fn resolved_alert_keeps_its_labels_and_ends_now() {
        let updates = [true, false].map(|is_firing| AlertUpdate {
            alert: Alert::from_event("c", &down("")),
            is_firing,
            ended_ms_ago: 0,
        });
        let body = alerts(AlertFormat::Alertmanager, &updates, None, [NOW - 1000; 2]).body;
        assert_eq!(body[0]["labels"], body[1]["labels"]);
        let times = [&body[0]["endsAt"], &body[1]["startsAt"], &body[1]["endsAt"]];
        assert_eq!(times, ["2027-01-15T08:03:59Z", "2027-01-15T07:59:59Z", "2027-01-15T07:59:59Z"]);
    }

    #[test]
    fn text_cannot_add_mail_headers() {
        let from = "a@b.test".parse().unwrap();
        let to = vec!["运维 <c@d.test>".parse().unwrap()];
        let email = Email {
            host: String::new(),
            port: 25,
            tls: SmtpTls::None,
            ca: String::new(),
            helo: None,
            login: None,
            from,
            to,
        };
        let hostile = Event { text: "故障\r\nBcc: x@y.test".to_owned(), ..down("") };
        let mail = String::from_utf8(mail(&email, &hostile).unwrap()).unwrap();
        assert!(
            mail.is_ascii()
                && mail.contains("Subject: [lvs-agent] server-down: http/r1")
                && !mail.contains("\nBcc"),
            "{mail}"
        );
    }

    #[test]
    fn ends_suit_both_clocks() {
        for clocks in [[1000, 900_000], [900_000, 1000]] {
            let end = |is_firing| {
                let alert = Alert::from_event("c", &down(""));
                alertmanager(&AlertUpdate { alert, is_firing, ended_ms_ago: 0 }, clocks)["endsAt"]
                    .clone()
            };
            assert_eq!(end(false), json!(timestamp(1000)));
            assert_eq!(end(true), json!(timestamp(900_000 + ALERT_LIFETIME_MS)));
        }
    }
}
