//! Every kind of inter-node message: samples to record, and a decoder to check recorded ones.
//!
//! `scripts/tools/record-release` compiles this module into the released source and calls [`record`].

mod generator;
mod gossip;
mod raft;
mod signed;

use data_encoding::HEXLOWER;
use lvs_cluster::{
    members::{
        CertifyRequest, CheckPath, FetchAuthorityKey, JoinRequest, Locate, SignedJoin,
        enrol::{EnrolRequest, EnrolResponse, Sealed},
    },
    raft::testing::{FetchState, Propose},
    rpc::{Accepted, BulkRequest, Hello, Rpc, RpcRequest, RpcResponse},
};
use lvs_handover::{Handover, MoveVip};
use lvs_kernel::SyncedConnection;
use lvs_model::{Level, codec, state::Command};
use lvs_queries::{MachineQuery, ZeroCounters};
use lvs_vip::{guard::ClockStamp, lease::LeaseMessage};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;
use std::sync::LazyLock;

const LIMIT: usize = 1 << 20;

/// One line of `messages.jsonl`.
#[derive(Serialize, Deserialize)]
pub struct Sample {
    /// The name of its [`Kind`].
    pub kind: String,
    /// The bytes on the wire, in hex.
    pub bytes: String,
    /// The decoded fields by name. A round trip alone would miss two fields that swapped places.
    pub content: Value,
}

/// Decodes a message, checks that this build encodes it the same way, and returns its content.
type Decode = dyn Fn(&[u8]) -> Result<Value, String> + Send + Sync;

/// One kind of message.
pub struct Kind {
    /// Its name in the fixtures, which must not change.
    pub name: String,
    /// Samples as this build encodes them.
    pub samples: Vec<Vec<u8>>,
    /// Checks a sample of any build.
    pub decode: Box<Decode>,
}

/// All kinds. Generating their samples takes seconds, so the tests share them.
pub static KINDS: LazyLock<Vec<Kind>> = LazyLock::new(kinds);

/// A new message type or topic needs a line here.
fn kinds() -> Vec<Kind> {
    let mut kinds = vec![
        generated::<Hello>("hello"),
        generated::<Accepted>("welcome"),
        generated::<RpcRequest>("request-frame"),
        generated::<RpcResponse>("response-frame"),
        generated::<Command>("command"),
        generated::<JoinRequest>("join-body"),
        generated::<Vec<SyncedConnection>>("connections"),
        generated::<(ClockStamp, Vec<LeaseMessage>)>("lease"),
    ];
    kinds.extend((2..=Level::MAX.0).map(Level).map(commands_at));
    kinds.extend(topic::<Propose>("propose"));
    kinds.extend(topic::<SignedJoin>("join"));
    kinds.extend(topic::<CertifyRequest>("certify"));
    kinds.extend(topic::<FetchAuthorityKey>("authority-key"));
    kinds.extend(topic::<BulkRequest>("parcel"));
    kinds.extend(topic::<MachineQuery>("machine"));
    kinds.extend(topic::<MoveVip>("switchover"));
    kinds.extend(topic::<ZeroCounters>("zero-counters"));
    // Its response holds a snapshot with its metadata, whose bytes the Raft kinds cover.
    kinds.push(generated::<FetchState>("state-request"));
    kinds.extend(topic::<Locate>("locate"));
    kinds.extend(topic::<CheckPath>("check-path"));
    kinds.extend(topic::<Handover>("handover"));
    kinds.extend(topic::<Sealed>("enrol"));
    kinds.push(generated::<EnrolRequest>("enrol-question"));
    kinds.push(generated::<EnrolResponse>("enrol-answer"));
    kinds.extend(raft::kinds());
    kinds.extend(gossip::kinds());
    kinds.extend(signed::kinds());
    kinds
}

/// The text of `messages.jsonl` for this build.
pub fn record() -> String {
    let mut lines = String::new();
    for kind in &*KINDS {
        for bytes in &kind.samples {
            let content = (kind.decode)(bytes)
                .unwrap_or_else(|why| panic!("a sample of {}: {why}", kind.name));
            let sample = Sample { kind: kind.name.clone(), bytes: HEXLOWER.encode(bytes), content };
            lines += &serde_json::to_string(&sample).expect("a sample is JSON");
            lines.push('\n');
        }
    }
    lines
}

fn topic<Q: Rpc + 'static>(name: &str) -> [Kind; 3] {
    [
        exact(&format!("{name}-topic"), vec![encode(&Q::METHOD)]),
        generated::<Q>(&format!("{name}-request")),
        generated::<Q::Response>(&format!("{name}-response")),
    ]
}

fn generated<T: Serialize + DeserializeOwned + 'static>(name: &str) -> Kind {
    encoded(name, &generator::samples::<T>(), json)
}

fn json(value: &impl Serialize) -> Value {
    serde_json::to_value(value).expect("a message is JSON")
}

/// The commands of a cluster above level 1. All other messages keep the layout of level 1.
fn commands_at(level: Level) -> Kind {
    let decode = move |bytes: &[u8]| {
        let command: Command =
            codec::decode_at(bytes, level, LIMIT).map_err(|error| format!("{error:?}"))?;
        match codec::encode_at(&command, level, LIMIT) {
            Ok(again) if again == bytes => Ok(json(&command)),
            Ok(again) => Err(format!("re-encoded as {}", HEXLOWER.encode(&again))),
            Err(error) => Err(format!("{error:?}")),
        }
    };
    let encode = |command: &Command| codec::encode_at(command, level, LIMIT).ok();
    let samples = generator::samples::<Command>().iter().filter_map(encode).collect();
    Kind { name: format!("command-level-{level}"), samples, decode: Box::new(decode) }
}

/// A kind in the project's codec. Values that the codec cannot express never reach the wire.
fn encoded<T: Serialize + DeserializeOwned + 'static>(
    name: &str,
    values: &[T],
    content: fn(&T) -> Value,
) -> Kind {
    let decode = move |bytes: &[u8]| {
        let value: T = codec::decode(bytes, LIMIT).map_err(|error| format!("{error:?}"))?;
        let again = encode(&value);
        if again == bytes {
            Ok(content(&value))
        } else {
            Err(format!("re-encoded as {}", HEXLOWER.encode(&again)))
        }
    };
    let samples = values.iter().filter_map(|value| codec::encode(value, LIMIT).ok()).collect();
    Kind { name: name.to_owned(), samples, decode: Box::new(decode) }
}

/// A kind whose samples follow from fixed input, so every build has to produce the same bytes.
fn exact(name: &str, samples: Vec<Vec<u8>>) -> Kind {
    let ours = samples.clone();
    let decode = move |bytes: &[u8]| {
        if ours.iter().any(|sample| sample == bytes) {
            Ok(Value::Null)
        } else {
            Err("this build produces different bytes from the same input".to_owned())
        }
    };
    Kind { name: name.to_owned(), samples, decode: Box::new(decode) }
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    codec::encode(value, LIMIT).expect("a sample is short")
}
