//! Runs a built-in protocol check by driving its [`Conversation`] over a connection.

use super::{
    deadline::ProbeFault,
    dialogue::Dialogue,
    files, grpc,
    way::{ProbeWay, unable},
};
use crate::recipes::{self, Occasion, conversation::{Conversation, Reaction}};
use lvs_model::{check::{protocol::{AppProtocol, ProtocolCheck}, tls::TlsCheck}, verdict::Reason};
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Mutex, MutexGuard, PoisonError},
};
use tokio::time::Instant;

/// Bounds [`USER_NAME_INDEX`], from which servers are never removed otherwise.
const MAX_REMEMBERED_SERVERS: usize = 1 << 16;

/// [`ProbeParams::user_name_index`] by server, where it is not 0.
static NAMES_SPENT: Mutex<BTreeMap<SocketAddr, u8>> = Mutex::new(BTreeMap::new());

/// Why an attempt did not pass.
enum Ended {
    Fault(ProbeFault),
    /// Optional TLS failed, so retry in plain text.
    TlsRefused,
}

impl From<ProbeFault> for Ended {
    fn from(fault: ProbeFault) -> Self {
        Self::Fault(fault)
    }
}

pub(super) async fn probe(way: ProbeWay<'_>, check: &ProtocolCheck) -> Result<Reason, ProbeFault> {
    if check.protocol == AppProtocol::Grpc {
        return grpc::probe(way, check).await;
    }
    let password = files::password(check.password_file.as_deref(), way.deadline).await?;
    let secret = files::password(check.secret_file.as_deref(), way.deadline).await?;
    let (password, secret) = (password.as_deref().map(Vec::as_slice), secret.as_deref().map(Vec::as_slice));
    let mut prefers_tls = true;
    loop {
        let dialogue = Dialogue::connect(way, check.transport, password.into_iter().collect()).await?;
        let spent = names_spent().get(&way.address).copied().unwrap_or_default();
        let (local, server) = (dialogue.local, way.address);
        let occasion = Occasion { local, server, password, secret, chance: rand::random(), prefers_tls, names_spent: spent };
        let mut conversation = recipes::conversation(check, &occasion).expect("gRPC was handled above");
        let ended = converse(dialogue, check, conversation.as_mut(), way.deadline.until).await;
        if conversation.wants_another_name() {
            let mut names = names_spent();
            if names.len() >= MAX_REMEMBERED_SERVERS {
                names.clear();
            }
            names.insert(server, spent.wrapping_add(1));
        }
        match ended {
            Ok(reason) => return Ok(reason),
            Err(Ended::Fault(fault)) => return Err(fault),
            // Happens at most once: the second attempt does not try TLS.
            Err(Ended::TlsRefused) => prefers_tls = false,
        }
    }
}

fn names_spent() -> MutexGuard<'static, BTreeMap<SocketAddr, u8>> {
    NAMES_SPENT.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn converse(
    mut dialogue: Dialogue<'_>,
    check: &ProtocolCheck,
    conversation: &mut (dyn Conversation + '_),
    deadline: Instant,
) -> Result<Reason, Ended> {
    if let Some(tls) = check.tls.as_ref().filter(|_| !check.starttls) {
        dialogue = dialogue.start_tls(tls).await?;
    }
    let mut reaction = conversation.begin();
    let goodbye = loop {
        match reaction {
            Reaction::Listen => {}
            Reaction::Say(bytes) => dialogue.send(&bytes).await?,
            Reaction::StartTls(request) => {
                dialogue.send(&request).await?;
                let is_optional = check.tls.is_none();
                dialogue = match dialogue.start_tls(check.tls.as_ref().unwrap_or(&TlsCheck::default())).await {
                    Err(_) if is_optional && Instant::now() < deadline => return Err(Ended::TlsRefused),
                    secured => secured?,
                };
                reaction = conversation.begin();
                continue;
            }
            Reaction::RetryWithoutTls => return Err(Ended::TlsRefused),
            Reaction::Pass(goodbye) => break goodbye,
            Reaction::Refused(answer) => {
                return Err(ProbeFault::failed(format!("unexpected response: {}", dialogue.shown(&answer))).into());
            }
            Reaction::Failed(why) => return Err(ProbeFault::failed(why).into()),
            Reaction::Unable(why) => return Err(unable(why.to_owned()).into()),
        }
        reaction = match dialogue.message(|received| conversation.length(received)).await {
            Ok(message) => conversation.hear(&message),
            Err(_) if dialogue.is_closed && conversation.is_leaving() => Reaction::Pass(Vec::new()),
            Err(fault) => return Err(fault.into()),
        };
    };
    if !goodbye.is_empty() {
        // The check has passed, and the server may already have closed.
        let _ = dialogue.send(&goodbye).await;
    }
    Ok(dialogue.close("response matched").await?)
}
