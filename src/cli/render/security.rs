//! Renders join tokens, members and remote identities.

use super::{
    WIDTH,
    grid::{Cell, Grid, Row},
    text::{Palette, Tone, clean, date, day, wrap},
};
use lvs_api::{
    CreatedToken, IdentityStatus, InitResponse, Status, TokenStatus,
    status::{ClusterStatus, NodeStatus},
};
use lvs_config::value::DEFAULT_PORT;
use lvs_model::{Access, Labels, NodeName, Role, Roles, describe_labels};
use std::net::SocketAddr;

/// Renders the result of `init`, with the `join` command for the other nodes.
pub(crate) fn cluster_created(created: &InitResponse) -> String {
    let InitResponse { membership, seed, token, real_server_token } = created;
    let head = format!(
        "created cluster {} with {} as its first member\n",
        membership.cluster_id, membership.node
    );
    let instructions = |created| join_instructions(created, &[*seed]);
    match (token, real_server_token) {
        (Some(any), Some(servers)) => format!(
            "{head}\nNext, on the second director:\n{}For each further director or witness: \
             lvs-agent token create --roles ROLE\n\n\
             On real servers, use a token that cannot make them directors:\n{}",
            instructions(any),
            instructions(servers)
        ),
        (Some(any), None) => format!("{head}\nNext, on every other node:\n{}", instructions(any)),
        (None, _) => format!(
            "{head}\nNext, on every other node, with a certificate from your CA in its \
             agent.toml:\n  lvs-agent join {}\n",
            seeds(&[*seed])
        ),
    }
}

/// True if `name` is a director, and so has the key of the cluster's own CA.
pub(crate) fn has_ca_key(status: &Status, name: &NodeName) -> bool {
    status.cluster.as_ref().is_some_and(|cluster| cluster.security.authority.is_some())
        && status.nodes.iter().any(|node| node.name == *name && node.roles.has(Role::Director))
}

/// Says what follows if `name`, a director in `before`, has stopped being one.
pub(crate) fn director_gone(before: &Status, name: &NodeName) -> String {
    if !has_ca_key(before, name) {
        return String::new();
    }
    let step = "the CA is being replaced (see `lvs-agent status`)";
    format!(
        "{name} had the CA key: {step}\nafterwards, create a new backup, and replace join tokens \
         and remote identities\nif it had the secret of [enrol], replace that on the other directors\n"
    )
}

/// Renders a new token with its `join` command.
pub(crate) fn token(created: &CreatedToken, members: &[SocketAddr]) -> String {
    let target = if created.status.uses_left == 1 { "the new node" } else { "each new node" };
    format!("Run this on {target}:\n{}", join_instructions(created, members))
}

/// The shell's own `echo` keeps the token out of the process list.
fn join_instructions(created: &CreatedToken, members: &[SocketAddr]) -> String {
    let CreatedToken { token, status } = created;
    let TokenStatus { id, roles, uses_left, expires_unix_s, made_by: _, labels } = status;
    let labels = if labels.is_empty() {
        String::new()
    } else {
        format!(" with the labels {}", describe_labels(labels))
    };
    let nodes = match uses_left {
        1 => "one node".to_owned(),
        several => format!("up to {several} nodes"),
    };
    format!(
        "  echo {} | lvs-agent join {} --token-file -\n\n\
         The token admits {nodes}, {}{labels}, until {}.\n\
         Anyone who has it can join, so treat it like a password.\n\
         To revoke it: lvs-agent token revoke {id}\n",
        token.as_str(),
        seeds(members),
        allowed(roles),
        date(*expires_unix_s)
    )
}

fn seeds(members: &[SocketAddr]) -> String {
    let short = |member: &SocketAddr| {
        if member.port() == DEFAULT_PORT { member.ip().to_string() } else { member.to_string() }
    };
    match members {
        [] => "SEED".to_owned(),
        some => some.iter().map(short).collect::<Vec<_>>().join(","),
    }
}

fn allowed(roles: &Roles) -> String {
    if Role::ALL.iter().all(|role| roles.has(*role)) {
        "with any role".to_owned()
    } else {
        format!("as {}", roles.iter().map(|role| role.to_string()).collect::<Vec<_>>().join(" or "))
    }
}

/// Renders a table of tokens, or nothing if there are none.
pub(crate) fn tokens(tokens: &[TokenStatus], palette: Palette) -> String {
    if tokens.is_empty() {
        return String::new();
    }
    let row = |token: &TokenStatus| {
        let TokenStatus { id, roles, uses_left, expires_unix_s, made_by, labels } = token;
        let cells = vec![
            id.to_string().into(),
            roles.to_string().into(),
            uses_left.to_string().into(),
            date(*expires_unix_s).into(),
            made_by.to_string().into(),
        ];
        Row { cells, notes: labels_note(labels).into_iter().collect() }
    };
    let headers = vec!["TOKEN", "ROLES", "USES LEFT", "EXPIRES", "CREATED ON"];
    render_grid(Grid { headers, rows: tokens.iter().map(row).collect() }, palette)
}

fn labels_note(labels: &Labels) -> Option<Cell> {
    (!labels.is_empty()).then(|| format!("labels: {}", describe_labels(labels)).into())
}

/// Renders a table of remote identities, or nothing if there are none.
pub(crate) fn identities(identities: &[IdentityStatus], palette: Palette) -> String {
    let cells = |identity: &IdentityStatus| -> Vec<Cell> {
        let IdentityStatus { name, access, certificate, expires_unix_s } = identity;
        let tone = if *access == Access::Admin { Tone::Warn } else { Tone::Plain };
        vec![
            name.to_string().into(),
            Cell::new(tone, access.to_string()),
            date(*expires_unix_s).into(),
            certificate.to_string().into(),
        ]
    };
    table(
        vec!["IDENTITY", "ACCESS", "EXPIRES", "CERTIFICATE"],
        identities.iter().map(cells),
        palette,
    )
}

/// Renders a new identity with a usage example.
pub(crate) fn identity(identity: &IdentityStatus, file: &str) -> String {
    let IdentityStatus { name, access, certificate: _, expires_unix_s } = identity;
    let level = match access {
        Access::ReadOnly => "read-only access",
        Access::Admin => "admin access",
    };
    format!(
        "{name} has remote {level} until {}\n\
         its key, certificate and the cluster's CA are in {file}; keep it private. Example:\n  \
         lvs-agent --server HOST:PORT --cert {file} status\n",
        date(*expires_unix_s)
    )
}

/// Renders a table of members with their Raft status, or nothing outside a cluster.
pub(crate) fn nodes(status: &Status, palette: Palette) -> String {
    let Some(cluster) = &status.cluster else { return String::new() };
    let headers =
        vec!["NODE", "ROLES", "ADDRESS", "ZONE", "STATE", "VOTER", "VERSION", "CERTIFICATE"];
    let rows = status
        .nodes
        .iter()
        .map(|node| Row { cells: node_cells(node, cluster), notes: node_notes(node) });
    render_grid(Grid { headers, rows: rows.collect() }, palette)
}

/// Renders the barred names as one paragraph, or nothing if there are none.
pub(crate) fn barred(status: &Status) -> String {
    let names = status.cluster.iter().flat_map(|cluster| &cluster.security.barred);
    let names: Vec<String> = names.map(ToString::to_string).collect();
    if names.is_empty() {
        return String::new();
    }
    let text =
        format!("removed and barred until `lvs-agent node allow NAME`: {}", names.join(", "));
    wrap(&text, WIDTH).iter().map(|line| format!("{line}\n")).collect()
}

fn node_cells(node: &NodeStatus, cluster: &ClusterStatus) -> Vec<Cell> {
    let state = if node.reachable {
        Cell::new(Tone::Good, "reachable")
    } else {
        Cell::new(Tone::Bad, "unreachable")
    };
    let votes = match (cluster.leader.as_ref() == Some(&node.name), node.voter) {
        (true, _) => "leader",
        (false, true) => "yes",
        (false, false) => "no",
    };
    vec![
        node.name.to_string().into(),
        node.roles.to_string().into(),
        node.address.to_string().into(),
        node.zone.as_ref().map_or_else(|| "-".to_owned(), ToString::to_string).into(),
        state,
        votes.into(),
        node.version.as_deref().map_or_else(|| "?".to_owned(), clean).into(),
        node.certificate_expires_unix_s.map_or_else(|| "?".to_owned(), day).into(),
    ]
}

fn node_notes(node: &NodeStatus) -> Vec<Cell> {
    let why = clean(&node.voter_why);
    // The reason of an unreachable node says what becomes of its vote.
    let why = (!node.reachable && !why.is_empty()).then(|| Cell::new(Tone::Faint, why));
    labels_note(&node.labels).into_iter().chain(why).collect()
}

fn table(
    headers: Vec<&'static str>,
    rows: impl Iterator<Item = Vec<Cell>>,
    palette: Palette,
) -> String {
    let rows: Vec<Row> = rows.map(|cells| Row { cells, notes: Vec::new() }).collect();
    if rows.is_empty() { String::new() } else { render_grid(Grid { headers, rows }, palette) }
}

fn render_grid(grid: Grid, palette: Palette) -> String {
    grid.lines(0, WIDTH, palette).iter().map(|line| format!("{line}\n")).collect()
}

#[cfg(test)]
mod tests;
