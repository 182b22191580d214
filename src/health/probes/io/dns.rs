//! The DNS check (RFC 1035).

use super::{context::ProbeContext, deadline::ProbeError};
use crate::probes::dns_answer::is_same;
use domain::{
    base::{
        Message, MessageBuilder, Name, ParsedName, Rtype,
        iana::{Class, Rcode},
    },
    rdata::AllRecordData,
};
use lvs_model::check::{dns::DnsCheck, steps::Transport};
use std::str::FromStr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Receive buffer size. A query without EDNS gets at most 512 bytes.
const MAX_DATAGRAM_BYTES: usize = 4096;

/// Passes if the response has no error code and contains the expected record, if any.
pub(super) async fn probe(
    context: ProbeContext<'_>,
    check: &DnsCheck,
) -> Result<String, ProbeError> {
    let query = query(check, rand::random()).map_err(ProbeError::failed)?;
    let querying = async {
        match check.transport {
            Transport::Udp => query_udp(context, check, &query).await,
            Transport::Tcp => query_tcp(context, check, &query).await,
        }
    };
    context.deadline.run("DNS query", querying).await
}

async fn query_udp(
    context: ProbeContext<'_>,
    check: &DnsCheck,
    query: &Message<Vec<u8>>,
) -> Result<String, ProbeError> {
    let socket = context.connect_udp().await?;
    socket.send(query.as_slice()).await.map_err(|error| ProbeError::from_io_error(&error))?;
    let mut bytes = vec![0; MAX_DATAGRAM_BYTES];
    loop {
        let count = socket
            .recv(&mut bytes)
            .await
            .map_err(|error| ProbeError::from_datagram_error(&error))?;
        let answer = Message::from_octets(&bytes[..count]);
        let is_truncated = answer.is_ok_and(|answer| {
            answer.header().tc() && answer.header().id() == query.header().id()
        });
        match evaluate(query, &bytes[..count], check) {
            // Retry over TCP, as dig does (RFC 7766 §4).
            None | Some(Err(_)) if is_truncated => {
                let labelled = |fault: ProbeError| ProbeError {
                    reason: fault.reason.labelled("truncated, retried over TCP"),
                    ..fault
                };
                return query_tcp(context, check, query).await.map_err(labelled);
            }
            Some(result) => return result.map_err(ProbeError::failed),
            // A late response to another query.
            None => {}
        }
    }
}

async fn query_tcp(
    context: ProbeContext<'_>,
    check: &DnsCheck,
    query: &Message<Vec<u8>>,
) -> Result<String, ProbeError> {
    let mut stream = context.connect().await?;
    let length = u16::try_from(query.as_slice().len()).expect("a query is a few hundred bytes");
    let exchange = async {
        stream.write_all(&[&length.to_be_bytes(), query.as_slice()].concat()).await?;
        let mut answer = vec![0; usize::from(stream.read_u16().await?)];
        stream.read_exact(&mut answer).await.map(|_| answer)
    };
    let answer = exchange.await.map_err(|error| match error.kind() {
        std::io::ErrorKind::UnexpectedEof => {
            ProbeError::failed("connection closed before the end of the response")
        }
        _ => ProbeError::from_io_error(&error),
    })?;
    evaluate(query, &answer, check)
        .unwrap_or_else(|| Err("response does not match the query".to_owned()))
        .map_err(ProbeError::failed)
}

/// Builds the query of a check.
///
/// # Errors
/// The name or record type is invalid.
pub fn query(check: &DnsCheck, id: u16) -> Result<Message<Vec<u8>>, String> {
    let name = Name::<Vec<u8>>::from_str(&check.name)
        .map_err(|error| format!("{}: {error}", check.name))?;
    let record = Rtype::from_str(&check.record)
        .map_err(|_| format!("{} is not a record type", check.record))?;
    let mut message = MessageBuilder::new_vec();
    message.header_mut().set_id(id);
    message.header_mut().set_rd(true);
    let mut question = message.question();
    question.push((name, record, Class::IN)).map_err(|_| "query is too long".to_owned())?;
    Ok(question.into_message())
}

/// Evaluates a response. Returns `None` if it does not belong to this query.
pub fn evaluate(
    query: &Message<Vec<u8>>,
    answer: &[u8],
    check: &DnsCheck,
) -> Option<Result<String, String>> {
    let answer = Message::from_octets(answer).ok()?;
    if !answer.is_answer(query) && !is_bare_error(&answer, query) {
        return None;
    }
    let code = answer.header().rcode();
    if code != Rcode::NOERROR {
        return Some(Err(format!("response code {code}")));
    }
    let Some(wanted) = &check.answer else { return Some(Ok("responded".to_owned())) };
    Some(match records(&answer, &check.record) {
        Err(error) => Err(format!("malformed response: {error}")),
        Ok(records) if records.iter().any(|record| is_same(&check.record, record, wanted)) => {
            Ok("response matched".to_owned())
        }
        Ok(records) if records.is_empty() => {
            Err(format!("response has no {} record", check.record))
        }
        Ok(records) => Err(format!(
            "unexpected response: {}",
            records.iter().take(4).map(|record| normalize(record)).collect::<Vec<_>>().join(", ")
        )),
    })
}

/// A server that rejects a query unread, as Unbound's access control does, repeats no question.
fn is_bare_error(answer: &Message<&[u8]>, query: &Message<Vec<u8>>) -> bool {
    let header = answer.header();
    header.qr()
        && header.id() == query.header().id()
        && header.rcode() != Rcode::NOERROR
        && answer.first_question().is_none()
}

/// The records of the queried type in zone-file syntax, sorted so that the reason text is stable.
fn records(
    answer: &Message<&[u8]>,
    wanted: &str,
) -> Result<Vec<String>, domain::base::wire::ParseError> {
    let mut found = Vec::new();
    for record in answer.answer()?.limit_to::<AllRecordData<_, ParsedName<_>>>() {
        let record = record?;
        if record.rtype().to_string() == wanted {
            found.push(record.data().to_string());
        }
    }
    found.sort();
    Ok(found)
}

/// Lower-cases a record and strips the trailing dot of names.
fn normalize(record: &str) -> String {
    record
        .split_whitespace()
        .map(|word| word.trim_suffix('.').to_ascii_lowercase())
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests;
