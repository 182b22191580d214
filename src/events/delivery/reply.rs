//! Classifies a webhook's response by its status, its body and any redirect. Pure.

use super::{error::SendError, redact::Secrets};
use hyper::{
    Response, StatusCode,
    header::{LOCATION, RETRY_AFTER},
};
use lvs_model::{AlertFormat, EventFormat, WebhookFormat, WebhookUrl};
use serde_json::Value;
use std::time::{Duration, UNIX_EPOCH};
use url::Url;

/// The rate limit codes of DingTalk (three), WeCom (two) and Feishu.
const RATE_LIMITED: [i64; 6] = [130_101, 410_100, 660_026, 45_009, 45_033, 11_232];
/// The bots' manuals lack some codes, and Feishu also reports a limit as a bad request.
const RATE_LIMIT_PHRASES: [&str; 3] = ["too many request", "too many messages", "too fast"];
/// The chat bots count messages per minute.
const RATE_LIMIT_WINDOW: Duration = Duration::from_secs(60);
/// "System busy" at DingTalk and WeCom.
const BUSY: i64 = -1;

/// Client errors after which the same event is accepted once the receiver is repaired.
const NOT_ABOUT_THE_EVENT: [StatusCode; 6] = [
    StatusCode::UNAUTHORIZED,
    StatusCode::FORBIDDEN,
    StatusCode::NOT_FOUND,
    StatusCode::PROXY_AUTHENTICATION_REQUIRED,
    StatusCode::REQUEST_TIMEOUT,
    StatusCode::TOO_MANY_REQUESTS,
];

/// The outcome of a response that is not a failure.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Acceptance {
    Accepted,
    /// Repeat the request at this URL.
    Redirect(WebhookUrl),
}

/// Classifies the response to a request for `url`. `now` is the Unix time.
pub(super) fn classify(
    format: WebhookFormat,
    url: &WebhookUrl,
    response: &Response<Vec<u8>>,
    secrets: &Secrets,
    now: Duration,
) -> Result<Acceptance, SendError> {
    let status = response.status();
    if status.is_redirection() {
        return redirect(url, response)
            .map(Acceptance::Redirect)
            .map_err(|why| SendError::Refused(format!("status {status}: {why}")));
    }
    let text = String::from_utf8_lossy(response.body());
    let json = serde_json::from_str(&text).unwrap_or(Value::Null);
    let text = text.trim();
    let code = robot_code(format, &json);
    if status.is_success() && is_acceptance(format, text, &json, code.map(|(_, code)| code)) {
        return Ok(Acceptance::Accepted);
    }
    let parts = [
        Some(format!("status {status}")),
        code.map(|(field, code)| format!("{field} {code}")),
        Some(secrets.quote(&explanation(text, &json))).filter(|quote| !quote.is_empty()),
        (status.is_success() && code.is_none())
            .then(|| "unexpected response; check `url` and `format`".to_owned()),
    ];
    let reason = parts.into_iter().flatten().collect::<Vec<_>>().join(": ");
    let wait = retry_after(response, now);
    let is_temporary = status.is_server_error() || NOT_ABOUT_THE_EVENT.contains(&status);
    Err(match code {
        Some((_, code)) if is_rate_limit(code, text) => {
            SendError::Temporary(reason, wait.unwrap_or(RATE_LIMIT_WINDOW))
        }
        _ if is_temporary || matches!(code, Some((_, BUSY))) => {
            SendError::Temporary(reason, wait.unwrap_or_default())
        }
        _ => SendError::Refused(reason),
    })
}

fn is_rate_limit(code: i64, body: &str) -> bool {
    RATE_LIMITED.contains(&code) || RATE_LIMIT_PHRASES.iter().any(|phrase| body.contains(phrase))
}

/// Returns a chat bot's result code, with the name of its field.
fn robot_code(format: WebhookFormat, json: &Value) -> Option<(&'static str, i64)> {
    let field = |name: &'static str| {
        Some((name, json[name].as_i64().or_else(|| json[name].as_str()?.parse().ok())?))
    };
    if format == WebhookFormat::Events(EventFormat::Feishu) {
        return field("code").or_else(|| field("StatusCode"));
    }
    // Many APIs report success as `code` 200 or 10000, so only Feishu's own errors count here.
    field("errcode").or_else(|| {
        field("code").filter(|(_, code)| matches!(code, 9499 | 11_232 | 19_000..=19_999))
    })
}

/// Whether the body of a 2xx response means success.
fn is_acceptance(format: WebhookFormat, text: &str, json: &Value, code: Option<i64>) -> bool {
    let is_refusal = json["ok"] == false
        || json["success"] == false
        || json["status"] == "error"
        || code.is_some_and(|code| !matches!(code, 0 | 200));
    let is_expected = match format {
        WebhookFormat::Events(EventFormat::Json) => true,
        WebhookFormat::Events(EventFormat::DingTalk | EventFormat::WeCom | EventFormat::Feishu) => {
            code == Some(0)
        }
        WebhookFormat::Events(EventFormat::Slack)
        | WebhookFormat::Alerts(AlertFormat::Alertmanager) => {
            text.is_empty() || text.eq_ignore_ascii_case("ok") || json.is_object()
        }
        WebhookFormat::Alerts(AlertFormat::PagerDuty) => {
            text.is_empty() || json["status"] == "success"
        }
    };
    is_expected && !is_refusal
}

/// Extracts the part of a body that may explain a failure. HTML pages are ignored.
fn explanation(text: &str, json: &Value) -> String {
    if !json.is_object() {
        return if text.starts_with('<') {
            String::new()
        } else {
            json.as_str().unwrap_or(text).to_owned()
        };
    }
    let fields = ["errmsg", "msg", "StatusMessage", "message", "error"].map(|name| &json[name]);
    fields
        .into_iter()
        .chain([&json["errors"][0]])
        .filter_map(Value::as_str)
        .collect::<Vec<_>>()
        .join(": ")
}

/// RFC 9110 §10.2.3: seconds or a date.
fn retry_after(response: &Response<Vec<u8>>, now: Duration) -> Option<Duration> {
    let value = response.headers().get(RETRY_AFTER)?.to_str().ok()?.trim();
    let until_date = || {
        Some(
            httpdate::parse_http_date(value)
                .ok()?
                .duration_since(UNIX_EPOCH)
                .ok()?
                .saturating_sub(now),
        )
    };
    value.parse().ok().map(Duration::from_secs).or_else(until_date)
}

/// Follows a redirect only within the origin, or from HTTP to HTTPS on the same host. Credentials
/// may be in headers, in the body and in the new URL itself, so no other server gets the request.
fn redirect(from: &WebhookUrl, response: &Response<Vec<u8>>) -> Result<WebhookUrl, String> {
    let location = || {
        let base = Url::parse(&format!("{}{}", from.origin(), from.path)).ok()?;
        base.join(response.headers().get(LOCATION)?.to_str().ok()?)
            .ok()?
            .as_str()
            .parse::<WebhookUrl>()
            .ok()
    };
    let to = location().ok_or("the redirect has no usable Location")?;
    let is_same_origin = (to.is_tls, to.port) == (from.is_tls, from.port);
    if !to.host.eq_ignore_ascii_case(&from.host) || !(is_same_origin || to.is_tls && !from.is_tls) {
        return Err(format!(
            "the redirect to {to} is not followed; if that server is correct, put it in `url`"
        ));
    }
    match response.status().as_u16() {
        301 | 302 | 307 | 308 => Ok(to),
        _ => {
            Err("this redirect does not ask for the request to be repeated; check `url`".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classified(
        format: &str,
        url: &str,
        status: u16,
        header: Option<(&str, &str)>,
        body: &str,
    ) -> Result<Acceptance, SendError> {
        let builder = header
            .into_iter()
            .fold(Response::builder().status(status), |builder, (name, value)| {
                builder.header(name, value)
            });
        let response = builder.body(body.into()).unwrap();
        let url = url.parse::<WebhookUrl>().unwrap();
        let mut secrets = Secrets::default();
        secrets.add_path(&url.path);
        classify(
            format.parse().unwrap(),
            &url,
            &response,
            &secrets,
            Duration::from_secs(1_800_000_000),
        )
    }

    #[test]
    fn documented_replies_are_classified() {
        for (format, status, body, expected) in [
            ("json", 204, "", "accepted"),
            ("json", 200, r#"{"code":10000,"msg":"Success"}"#, "accepted"),
            (
                "json",
                200,
                r#"{"errcode":40035,"errmsg":"no msgtype"}"#,
                "refused: status 200 OK: errcode 40035: no msgtype",
            ),
            (
                "json",
                200,
                r#"{"code":19002,"msg":"no msg_type"}"#,
                "refused: status 200 OK: code 19002: no msg_type",
            ),
            ("json", 404, "Cannot POST /TOKEN", "retry in 0: status 404 Not Found: Cannot POST /…"),
            (
                "feishu",
                200,
                r#"{"code":9499,"msg":"too many request"}"#,
                "retry in 60: status 200 OK: code 9499: too many request",
            ),
            ("json", 403, "", "retry in 0: status 403 Forbidden"),
            ("json", 400, "", "refused: status 400 Bad Request"),
            ("json", 502, "<html>TOKEN</html>", "retry in 0: status 502 Bad Gateway"),
            ("slack", 200, "ok", "accepted"),
            (
                "slack",
                200,
                r#"{"ok":false,"error":"not_authed"}"#,
                "refused: status 200 OK: not_authed: unexpected response",
            ),
            ("slack", 200, "invalid_payload", "refused: status 200 OK: invalid_payload"),
            ("slack", 410, "channel_is_archived", "refused: status 410 Gone: channel_is_archived"),
            ("dingtalk", 200, r#"{"errcode":"0","errmsg":"ok"}"#, "accepted"),
            (
                "dingtalk",
                200,
                r#"{"errcode":410100,"errmsg":"too fast"}"#,
                "retry in 60: status 200 OK: errcode 410100",
            ),
            (
                "dingtalk",
                200,
                r#"{"errcode":660026}"#,
                "retry in 60: status 200 OK: errcode 660026",
            ),
            ("dingtalk", 200, r#"{"errcode":7,"errmsg":"too many messages"}"#, "retry in 60"),
            ("dingtalk", 200, "<html>", "refused: status 200 OK: unexpected response"),
            ("wecom", 200, r#"{"errcode":-1}"#, "retry in 0: status 200 OK: errcode -1"),
            ("wecom", 200, r#"{"errcode":93000}"#, "refused: status 200 OK: errcode 93000"),
            ("feishu", 200, r#"{"StatusCode":0}"#, "accepted"),
            ("feishu", 400, r#"{"code":11232}"#, "retry in 60: status 400 Bad Request: code 11232"),
            ("alertmanager", 200, "", "accepted"),
            ("alertmanager", 200, "<html>", "refused: status 200 OK: unexpected response"),
            ("pagerduty", 202, r#"{"status":"success"}"#, "accepted"),
            (
                "pagerduty",
                200,
                r#"{"status":"invalid event","message":"a","errors":["b"]}"#,
                "refused: status 200 OK: a: b",
            ),
        ] {
            let found = match classified(format, "http://h/TOKEN", status, None, body) {
                Ok(_) => "accepted".to_owned(),
                Err(SendError::Temporary(reason, wait)) => {
                    format!("retry in {}: {reason}", wait.as_secs())
                }
                Err(error) => format!("refused: {error}"),
            };
            assert!(
                found.starts_with(expected) && !found.contains("TOKEN"),
                "{format} {body}: {found}"
            );
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        for (value, seconds) in [
            ("30", 30),
            ("Fri, 15 Jan 2027 08:02:00 GMT", 120),
            ("Thu, 01 Jan 2026 00:00:00 GMT", 0),
            ("-1", 0),
        ] {
            let found = classified("json", "http://h/", 429, Some(("retry-after", value)), "");
            assert!(
                matches!(found, Err(SendError::Temporary(_, wait)) if wait.as_secs() == seconds),
                "{value}: {found:?}"
            );
        }
    }

    #[test]
    fn redirects_stay_on_the_host() {
        for (from, status, location, followed) in [
            ("http://h/a/b", 308, "../c?d", Some("http://h/c?d")),
            ("http://H/a", 301, "https://h/a", Some("https://h/a")),
            ("https://h/a", 307, "http://h/TOKEN", None),
            ("https://h/a", 307, "https://h:8443/TOKEN", None),
            ("https://h/a", 302, "//other/TOKEN", None),
            ("https://h/a", 303, "/TOKEN", None),
            ("https://h/a", 307, "ftp://h/TOKEN", None),
        ] {
            match (classified("json", from, status, Some(("location", location)), ""), followed) {
                (found, Some(to)) => {
                    assert_eq!(found, Ok(Acceptance::Redirect(to.parse().unwrap())))
                }
                (found, None) => assert!(
                    matches!(&found, Err(SendError::Refused(reason)) if !reason.contains("TOKEN")),
                    "{found:?}"
                ),
            }
        }
    }
}
