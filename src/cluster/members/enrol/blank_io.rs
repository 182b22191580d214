//! A director without an identity polls the others, until it may found or join a cluster.

use super::{
    founding::{FoundingObstacle, FoundingStep, WaitReason, next_step},
    io::{
        exchange::{ask, load_secret, survey},
        listener,
    },
    message::{Answer, EnrolRefusal, NoAnswer, Question, Unverified},
};
use crate::members::Past;
use lvs_base::{errors::with_sources, tasks::blocking};
use lvs_config::{AgentConfig, EnrolConfig};
use lvs_transport::{enrol_secret::EnrolSecret, token::JoinToken};
use std::{collections::BTreeSet, io, net::SocketAddr, time::Duration};
use tokio::{net::TcpListener, time::sleep};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a request that a peer may count as a failure. It stays within the rate limit.
pub const REFUSED_PAUSE: Duration = Duration::from_secs(3);

/// A node's way into a cluster.
pub enum Entrance {
    Found,
    Join { seeds: Vec<SocketAddr>, token: JoinToken },
}

/// Waits for a way into a cluster, and passes each reason for waiting to `report`. No cluster is
/// founded while one of `other_nodes` is in one. The node answers "blank" only until this ends.
/// Cancel-safe.
///
/// # Errors
/// The cluster port cannot be bound.
pub async fn find_entrance(
    config: &AgentConfig,
    enrol: &EnrolConfig,
    other_nodes: &BTreeSet<SocketAddr>,
    report: &(dyn Fn(String) + Sync),
) -> io::Result<Entrance> {
    let bound = TcpListener::bind(config.address).await?;
    tokio::select! {
        () = listener::serve(bound, config, enrol) => unreachable!("it serves until it is dropped"),
        entrance = poll(config, enrol, other_nodes, report) => Ok(entrance),
    }
}

async fn poll(
    config: &AgentConfig,
    enrol: &EnrolConfig,
    other_nodes: &BTreeSet<SocketAddr>,
    report: &(dyn Fn(String) + Sync),
) -> Entrance {
    let other_nodes = other_nodes - &enrol.directors;
    let mut has_no_survivor = other_nodes.is_empty();
    loop {
        let secret = match load_secret(enrol).await {
            Ok(secret) => secret,
            Err(error) => {
                report(with_sources(&error));
                sleep(POLL_INTERVAL).await;
                continue;
            }
        };
        let round = survey(&secret, &enrol.directors, config.address).await;
        let was_refused = round.iter().any(|(_, answer)| {
            matches!(answer, Err(NoAnswer::Unverified(_) | NoAnswer::Failed(_)))
        });
        let step = next_step(config.address, &enrol.directors, round);
        let waiting = match respect_past(step, &secret, config).await {
            FoundingStep::Found if has_no_survivor => return Entrance::Found,
            FoundingStep::Found => match find_agent(&secret, &other_nodes, config.address).await {
                Some(member) => WaitReason::Survivor(member),
                // The search has taken a while, so the directors are asked again.
                None => {
                    has_no_survivor = true;
                    continue;
                }
            },
            FoundingStep::Ask(members) => match request_token(&secret, config, members).await {
                Ok(entrance) => return entrance,
                Err(waiting) => waiting,
            },
            FoundingStep::Wait(waiting) => waiting,
        };
        has_no_survivor = other_nodes.is_empty();
        report(waiting.to_string());
        sleep(if was_refused { REFUSED_PAUSE } else { POLL_INTERVAL }).await;
    }
}

/// True if another listed director answers that it has the cluster's state.
pub async fn is_partner_member(config: &AgentConfig) -> bool {
    let Some(enrol) = &config.enrol else { return false };
    let Ok(secret) = load_secret(enrol).await else { return false };
    let round = survey(&secret, &enrol.directors, config.address).await;
    round.iter().any(|(_, answer)| matches!(answer, Ok(Answer::Member)))
}

/// A node that has been a member only joins. After `leave`, it also waits until the cluster has
/// dropped it, so that only `node allow` brings it back.
async fn respect_past(
    step: FoundingStep,
    secret: &EnrolSecret,
    config: &AgentConfig,
) -> FoundingStep {
    let data_dir = config.data_dir.clone();
    let Some(past) = blocking(move || Past::read(&data_dir)).await else { return step };
    let FoundingStep::Ask(members) = step else {
        return FoundingStep::Wait(WaitReason::Past(past));
    };
    if !matches!(past, Past::Left(_)) {
        return FoundingStep::Ask(members);
    }
    for member in members {
        let question = Question::Standing { name: config.node.clone(), addr: config.address };
        match ask(secret, member, question).await {
            Ok(Answer::Standing(theirs)) if theirs.expected.is_none() => {
                return FoundingStep::Ask(vec![member]);
            }
            Ok(Answer::Refused(refusal @ EnrolRefusal::Removed(_))) => {
                return FoundingStep::Wait(WaitReason::Members(vec![(
                    member,
                    FoundingObstacle::Refused(refusal),
                )]));
            }
            Ok(_) | Err(_) => {}
        }
    }
    FoundingStep::Wait(WaitReason::Past(past))
}

/// A node without `[enrol]` serves its cluster port only while it is a member.
async fn find_agent(
    secret: &EnrolSecret,
    nodes: &BTreeSet<SocketAddr>,
    me: SocketAddr,
) -> Option<SocketAddr> {
    for (node, answer) in survey(secret, nodes, me).await {
        match answer {
            Ok(Answer::Blank(_)) | Err(NoAnswer::Silent(_) | NoAnswer::OtherNode(_)) => {}
            Ok(_) | Err(NoAnswer::Unverified(_) | NoAnswer::Failed(_)) => return Some(node),
        }
    }
    None
}

async fn request_token(
    secret: &EnrolSecret,
    config: &AgentConfig,
    members: Vec<SocketAddr>,
) -> Result<Entrance, WaitReason> {
    let mut obstacles = Vec::new();
    for member in members {
        let question = Question::Token { name: config.node.clone(), addr: config.address };
        let obstacle = match ask(secret, member, question).await {
            Ok(Answer::Token(text)) => match text.parse() {
                Ok(token) => return Ok(Entrance::Join { seeds: vec![member], token }),
                Err(_) => FoundingObstacle::NoAnswer(Unverified::Unreadable.into()),
            },
            Ok(Answer::Refused(refusal)) => FoundingObstacle::Refused(refusal),
            Ok(Answer::Blank(_) | Answer::Joining | Answer::Member | Answer::Standing(_)) => {
                FoundingObstacle::Refused(EnrolRefusal::NoDirector)
            }
            Err(error) => FoundingObstacle::NoAnswer(error),
        };
        obstacles.push((member, obstacle));
    }
    Err(WaitReason::Members(obstacles))
}
