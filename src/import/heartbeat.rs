//! Imports heartbeat's directory: `ha_cf` reads the nodes, and each line of `haresources` becomes
//! a leased VIP group.

mod ha_cf;
mod haresources;

use crate::{
    FileAccess, Import, ImportError, Options, Source, comments,
    layout::{MAX_DIRECTORS, name_hosts},
    ldirectord,
    ledger::{At, Found, ITEM_BYTES, Ledger},
    lookup::Lookup,
    output,
    plan::{Address, ElectionDraft, Group, Host, Plan, mail_receiver},
    table::OutputTable,
};
use ha_cf::Cluster;
use haresources::{HeartbeatResource, ResourceGroup};
use lvs_config::cluster::MAX_VIPS;
use lvs_model::SHARED_DISK;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// Imports ha.cf, haresources and the files of ldirectord in `directory`. `nodes` gives the nodes
/// other names or addresses, in the order of ha.cf; their paths are not used.
///
/// # Errors
/// A file is unreadable, is not heartbeat's, or exceeds a limit.
pub fn import(
    directory: &Path,
    nodes: &[Source],
    options: &Options,
    files: &dyn FileAccess,
) -> Result<Import, ImportError> {
    let ledger = Ledger::new("heartbeat", options);
    let lookup = Lookup { files, options, ledger: &ledger };
    let (file, text) = ledger.open(files, &directory.join("ha.cf"))?;
    ledger.spend_lines(file, &text)?;
    let cluster = ha_cf::read(file, &text, lookup).filter(|cluster| !cluster.nodes.is_empty());
    let cluster = cluster.ok_or_else(|| ledger.unrecognised(file, "lines such as `node lb1`"))?;
    let (file, text) = ledger.open(files, &directory.join("haresources"))?;
    ledger.spend(At::new(file, 0), text.split_whitespace().count() * ITEM_BYTES)?;
    let mut translator = Translator {
        directory,
        cluster: &cluster,
        lookup,
        plan: Plan::default(),
        shared: Host::default(),
        imported: BTreeSet::new(),
    };
    for group in haresources::parse(file, &text, &ledger) {
        translator.add_group(group)?;
    }
    let Translator { mut plan, mut shared, .. } = translator;
    shared.keys.set("timing", "wan");
    for (index, name) in cluster.nodes.iter().enumerate().take(MAX_DIRECTORS + 1) {
        let given = nodes.get(index).map_or_default(Host::from_source);
        let name = given.name.or(Some(name.clone()));
        let is_named_by_user = given.is_named_by_user;
        let address = given.address;
        plan.hosts.push(Host { name, is_named_by_user, address, ..shared.clone() });
    }
    name_hosts(plan.hosts.iter_mut().collect())?;
    ledger.note("authkeys is not needed: nodes join with a token, and then use certificates.");
    output::finish(plan, options, files, comments::first_hash, ledger)
}

struct Translator<'a> {
    directory: &'a Path,
    cluster: &'a Cluster,
    lookup: Lookup<'a>,
    plan: Plan,
    /// The agent.toml settings that all nodes share.
    shared: Host,
    /// The files of ldirectord that were read.
    imported: BTreeSet<PathBuf>,
}

impl Translator<'_> {
    fn add_group(
        &mut self,
        ResourceGroup { node, resources }: ResourceGroup<'_>,
    ) -> Result<(), ImportError> {
        let ledger = self.lookup.ledger;
        let last_line = resources.last().map_or(node.at.line, |last| last.at.line);
        let at = At { last_line, ..node.at };
        if self.plan.groups.len() == MAX_VIPS {
            ledger.refuse(at, format!("a cluster has at most {MAX_VIPS} VIP groups"));
            return Ok(());
        }
        let mut group = Group { at, name: "main".to_owned(), ..Group::default() };
        let mut needs_disk = false;
        // heartbeat finds the interface of each address separately, so one cannot stand for another.
        let interfaces = resources.iter().filter_map(|resource| match &resource.value {
            HeartbeatResource::Address(address) => Some(address.interface),
            _ => None,
        });
        let named: Option<Vec<&str>> = interfaces.collect();
        group.interface = named.and_then(|all| all.first().copied().map(str::to_owned));
        for Found { value, at } in resources {
            match value {
                HeartbeatResource::Address(address) => add_address(&mut group, &address, at),
                HeartbeatResource::Ldirectord(file) => self.add_services(file, at)?,
                HeartbeatResource::ConnectionSync { interface } => {
                    let interface = interface.map(|value| Found { value, at });
                    self.plan.sync.insert(OutputTable::new(at)).put("interface", interface);
                }
                HeartbeatResource::Mail { to } => {
                    let server = Found { value: "localhost".to_owned(), at };
                    let to = Found { value: to.split(',').collect(), at };
                    self.shared.receivers.push(mail_receiver(server, None, to, vec!["vip"]));
                    ledger.change(at, "mail about all VIPs goes to the SMTP server on localhost");
                }
                HeartbeatResource::SharedDisk => {
                    needs_disk = true;
                    ledger.refuse(at, SHARED_DISK);
                }
                HeartbeatResource::Automatic => {}
                HeartbeatResource::Service { name, .. } if needs_disk => {
                    ledger.refuse(at, format!("{name} is left out, since it needs the disk"));
                }
                HeartbeatResource::Service { name, has_arguments } => {
                    group.units.push(Found { value: name.to_owned(), at });
                    ledger.change(at, "services start as systemd units of the same names");
                    if has_arguments {
                        ledger.refuse(at, format!("put the arguments of {name} into its unit"));
                    }
                }
                HeartbeatResource::Unsupported(advice) => ledger.refuse(at, advice),
            }
        }
        if !group.addresses.is_empty() || !group.units.is_empty() {
            group.election = self.election(node);
            group.tracks.clone_from(&self.cluster.tracks);
            ledger.spend(at, group.tracks.len() * 4 * ITEM_BYTES)?;
            self.plan.groups.push(group);
        }
        Ok(())
    }

    fn election(&self, node: Found<&str>) -> ElectionDraft {
        let short = |name: &str| name.split('.').next().map(str::to_ascii_lowercase);
        let nodes = &self.cluster.nodes;
        let preferred = nodes.iter().position(|name| name.eq_ignore_ascii_case(node.value));
        let preferred =
            preferred.or(nodes.iter().position(|name| short(name) == short(node.value)));
        if preferred.is_none() {
            let note = format!("{} is no node in ha.cf, so no director is preferred", node.value);
            self.lookup.ledger.change(node.at, note);
        }
        let preempt = self.cluster.fails_back && preferred.is_some();
        ElectionDraft::Lease { prefer: preferred.into_iter().collect(), preempt }
    }

    /// Imports a file of ldirectord from where that looks for it, or from beside ha.cf.
    fn add_services(&mut self, file: &str, at: At) -> Result<(), ImportError> {
        let root = self.lookup.options.root.as_deref();
        let path = Path::new(file);
        let beside = path.file_name().map(|name| self.directory.join(name));
        let candidates = match path.strip_prefix("/") {
            Ok(relative) => [Some(root.unwrap_or(Path::new("/")).join(relative)), beside],
            Err(_) => {
                [Some(self.directory.join(path)), Some(self.directory.join("conf").join(path))]
            }
        };
        let exists = |path: &PathBuf| {
            !self.lookup.files.glob(&glob::Pattern::escape(&path.to_string_lossy())).is_empty()
        };
        let Some(path) = candidates.into_iter().flatten().find(exists) else {
            let note = format!("{file} is missing, and with it all services: put it beside ha.cf");
            self.lookup.ledger.refuse(at, note);
            return Ok(());
        };
        if self.imported.insert(path.clone()) {
            self.plan.services.extend(ldirectord::read(
                &path,
                None,
                &mut self.shared,
                self.lookup,
            )?);
        }
        Ok(())
    }
}

fn add_address(group: &mut Group, address: &haresources::AddressResource<'_>, at: At) {
    let haresources::AddressResource { ip, prefix, interface, label, broadcast } = *address;
    let device = interface.filter(|name| Some(*name) != group.interface.as_deref());
    let options = [
        prefix.map(|length| format!("/{length}")),
        device.map(|name| format!(" dev {name}")),
        label.filter(|_| ip.is_ipv4()).map(|label| format!(" label {label}")),
        broadcast.filter(|_| ip.is_ipv4()).map(|broadcast| format!(" brd {broadcast}")),
    ];
    group.addresses.push(Address { at, ip, options: options.into_iter().flatten().collect() });
}
