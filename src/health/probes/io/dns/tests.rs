//! Tests against a minimal name server, over UDP and TCP.

use crate::{
    probes::io::probe::tests::run_probe,
    result::ProbeOutcome::{self, Failed, Passed},
};
use lvs_base::io::test_address::free_addr;
use lvs_model::{
    CheckKind,
    check::{dns::DnsCheck, steps::Transport},
};
use std::net::SocketAddr;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, UdpSocket},
};

/// Builds the response (RFC 1035 §4.1): `example.org` has two addresses, `none.example.org` has
/// none, `refused` gets a bare header, and no other name exists.
fn answer(question: &[u8]) -> Vec<u8> {
    let begins = |name: &[u8]| question[12..].starts_with(name);
    if begins(b"\x07refused\0") {
        return [&question[..2], &[0x81, 5], &[0; 8]].concat();
    }
    let (code, addresses): (u8, &[u8]) = if begins(b"\x07example\x03org\0") {
        (0, &[2, 1])
    } else if begins(b"\x04none\x07example\x03org\0") {
        (0, &[])
    } else {
        (3, &[])
    };
    let mut answer = question.to_vec();
    answer[2] |= 0x80;
    answer[3] = 0x80 | code;
    answer[7] = u8::try_from(addresses.len()).unwrap();
    for last in addresses {
        // Pointer to the queried name, type A, class IN, TTL 60, four bytes of data.
        answer.extend_from_slice(&[0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 10, 0, 0, *last]);
    }
    answer
}

/// Serves UDP. Each response is preceded by a stray one with another ID.
async fn serve_udp() -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut question = [0; 512];
        while let Ok((count, from)) = socket.recv_from(&mut question).await {
            let right = answer(&question[..count]);
            let mut late = right.clone();
            late[0] ^= 1;
            for datagram in [late, right] {
                socket.send_to(&datagram, from).await.unwrap();
            }
        }
    });
    address
}

/// Serves TCP, omitting the last `cut` bytes of each response.
async fn serve_tcp(cut: usize) -> SocketAddr {
    let listener = TcpListener::bind(free_addr()).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut question = vec![0; usize::from(stream.read_u16().await.unwrap())];
            stream.read_exact(&mut question).await.unwrap();
            let answer = answer(&question);
            stream.write_u16(u16::try_from(answer.len()).unwrap()).await.unwrap();
            stream.write_all(&answer[..answer.len() - cut]).await.unwrap();
        }
    });
    address
}

async fn result(
    address: SocketAddr,
    transport: Transport,
    name: &str,
    wanted: Option<&str>,
) -> (ProbeOutcome, String) {
    let name = name.to_owned();
    let record = "A".to_owned();
    let wanted = wanted.map(str::to_owned);
    let answer =
        run_probe(address, CheckKind::Dns(DnsCheck { transport, name, record, answer: wanted }))
            .await;
    (answer.outcome, answer.reason.to_string())
}

#[tokio::test(start_paused = true)]
async fn responses_are_evaluated_over_udp_and_tcp() {
    for (transport, address) in
        [(Transport::Udp, serve_udp().await), (Transport::Tcp, serve_tcp(0).await)]
    {
        for (name, wanted, expected) in [
            ("example.org", None, (Passed, "responded")),
            ("example.org", Some("10.0.0.1"), (Passed, "response matched")),
            ("example.org", Some("10.0.0.3"), (Failed, "unexpected response: 10.0.0.1, 10.0.0.2")),
            ("none.example.org", None, (Passed, "responded")),
            ("none.example.org", Some("10.0.0.1"), (Failed, "response has no A record")),
            ("example.com", None, (Failed, "response code NXDOMAIN")),
            ("refused", None, (Failed, "response code REFUSED")),
        ] {
            assert_eq!(
                result(address, transport, name, wanted).await,
                (expected.0, expected.1.to_owned()),
                "{transport} {name}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn truncated_response_is_retried_over_tcp() {
    let address = serve_tcp(0).await;
    let socket = UdpSocket::bind(address).await.unwrap();
    tokio::spawn(async move {
        let mut question = [0; 512];
        let (count, from) = socket.recv_from(&mut question).await.unwrap();
        question[2] |= 0x82;
        socket.send_to(&question[..count], from).await.unwrap();
    });
    assert_eq!(result(address, Transport::Udp, "example.org", Some("10.0.0.1")).await.0, Passed);
}

#[tokio::test(start_paused = true)]
async fn incomplete_response_fails() {
    let (outcome, reason) = result(serve_tcp(1).await, Transport::Tcp, "example.org", None).await;
    assert_eq!((outcome, &*reason), (Failed, "connection closed before the end of the response"));
}

#[test]
fn bare_header_counts_only_as_an_error_with_the_right_id() {
    let name = "example.org".to_owned();
    let check = DnsCheck { transport: Transport::Udp, name, record: "A".to_owned(), answer: None };
    let query = super::query(&check, 7).unwrap();
    let counts = |[id, flags, code]: [u8; 3]| {
        super::evaluate(&query, &[0, id, flags, code, 0, 0, 0, 0, 0, 0, 0, 0], &check).is_some()
    };
    let headers = [[7, 0x81, 1], [8, 0x81, 5], [7, 0x81, 0], [7, 0x01, 5]];
    assert_eq!(headers.map(counts), [true, false, false, false]);
}
