//! Maps warnings to positions in the cluster file.

use super::{Draft, outline::Outline};
use crate::{document::PartParser, files::Files, problem::ProblemCollector};
use lvs_model::{ServerName, ServiceName, VipName, state::Warning};
use std::{collections::BTreeMap, net::IpAddr};
use toml::de::DeTable;

/// The positions of a file's items, as `file:line:column`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SourceMap {
    vips: BTreeMap<VipName, String>,
    addresses: BTreeMap<IpAddr, String>,
    services: BTreeMap<ServiceName, String>,
    servers: BTreeMap<(ServiceName, ServerName), String>,
    /// The global setting if there is one, otherwise a per-director one.
    sysctls: BTreeMap<String, String>,
    /// Directors that have an `[ipvs.node.NAME]` table.
    directors: BTreeMap<String, String>,
}

impl SourceMap {
    /// Empty if the files are not cluster files.
    pub fn new(files: &Files) -> Self {
        let input = files.input();
        let mut problems = ProblemCollector::for_input(input);
        let mut places = Self::default();
        let Some(outlines) = Outline::split(input, &mut problems) else { return places };
        let mut parser = PartParser::new(input.text);
        let draft = Draft::read(&outlines, &mut parser, &mut problems);
        let place = |at: usize| {
            let (line, column) = problems.position(at);
            format!("{}:{line}:{column}", input.part_at(at).1)
        };
        for vip in &draft.vips {
            places.vips.extend(vip.name.iter().map(|name| (name.value.clone(), place(name.at))));
            places
                .addresses
                .extend(vip.addresses.iter().map(|address| (address.value, place(address.at))));
        }
        for service in &draft.services {
            let Some(name) = &service.name else { continue };
            places.services.insert(name.value.clone(), place(name.at));
            let servers = service.servers.iter().filter_map(|server| {
                let at = server.address.as_ref().map_or(server.at, |address| address.at);
                Some(((name.value.clone(), server.name.as_ref()?.value.clone()), place(at)))
            });
            places.servers.extend(servers);
        }
        for outline in &outlines {
            parser.parse(&outline.rest, |root, _| {
                let place = |at| place(outline.rest.in_file(at));
                let directors = keys(root, &["ipvs", "node"]);
                let own = directors
                    .iter()
                    .flat_map(|&(node, _)| keys(root, &["ipvs", "node", node, "sysctl"]));
                for (sysctl, at) in keys(root, &["ipvs", "sysctl"]).into_iter().chain(own) {
                    places.sysctls.entry(sysctl.to_owned()).or_insert_with(|| place(at));
                }
                places.directors.extend(
                    directors.iter().map(|&(node, at)| (node.to_ascii_lowercase(), place(at))),
                );
            });
        }
        places
    }

    /// The position of the item that `warning` refers to.
    pub fn position_of(&self, warning: &Warning) -> Option<&str> {
        let place = match warning {
            Warning::ServerIsNoMember { service, server, .. }
            | Warning::ServerHasOtherRoles { service, server, .. }
            | Warning::TunnelIsNarrow { service, server, .. } => {
                self.servers.get(&(service.clone(), server.clone()))
            }
            Warning::NoDirectorHasInterface { vip, .. }
            | Warning::SomeDirectorsLackInterface { vip, .. }
            | Warning::BgpDirectorIsServer { vip, .. }
            | Warning::BgpVipIsOnLink { vip, .. }
            | Warning::VipHasNoServices { vip }
            | Warning::VrrpListDiffers { vip, .. }
            | Warning::VipNamesNoDirectors { vip, .. } => self.vips.get(vip),
            Warning::NodesLackModule { service, .. }
            | Warning::OnePacketWithNat { service }
            | Warning::MysqlCheckWithoutUser { service }
            | Warning::CheckOfVip { service, .. }
            | Warning::ThresholdCountsClosed { service, .. }
            | Warning::SlowStartFloods { service, .. }
            | Warning::ServiceHasNoServers { service }
            | Warning::SourceNatOnBridge { service, .. }
            | Warning::ServerIsBeyondVrf { service, .. }
            | Warning::ObserversLackScripts { service, .. }
            | Warning::ObserversLackInterface { service, .. }
            | Warning::ObserversLackAddress { service, .. } => self.services.get(service),
            Warning::VipIsOutside { address, .. }
            | Warning::VipIsAHostsAddress { address, .. }
            | Warning::VipAnswers { address, .. } => self.addresses.get(address),
            Warning::DirectorsLackSysctl { sysctl, .. } => self.sysctls.get(sysctl),
            Warning::IpvsNamesNoDirector { node, .. } => self.directors.get(node.as_str()),
            Warning::ServicesAreRemoved { .. } | Warning::UndoesEdit { .. } => None,
            Warning::DirectorsLackSyncInterface { .. } | Warning::VipsAreNotProbed { .. } => None,
        };
        place.map(String::as_str)
    }
}

/// The keys of the table at `path`, with their byte offsets.
fn keys<'d>(root: &'d DeTable<'d>, path: &[&str]) -> Vec<(&'d str, usize)> {
    let table = path.iter().try_fold(root, |table, key| table.get(*key)?.get_ref().as_table());
    table.into_iter().flatten().map(|(key, _)| (&**key.get_ref(), key.span().start)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map_of(text: &str) -> SourceMap {
        SourceMap::new(&Files::new(("c.toml".to_owned(), text.to_owned()), []))
    }

    #[test]
    fn warning_points_at_its_address_or_name() {
        let text = "[[vip]]\nname = \"web\"\naddresses = [\"10.0.0.100\", \"10.0.0.101\"]\n\
             interface = \"eth0\"\n";
        let places = map_of(text);
        let vip: VipName = "web".parse().unwrap();
        let address = IpAddr::from([10, 0, 0, 101]);
        let node = "r1".parse().unwrap();
        let taken = Warning::VipIsAHostsAddress { vip: vip.clone(), address, node };
        assert_eq!(places.position_of(&taken), Some("c.toml:3:28"));
        let no_holder = Warning::VipNamesNoDirectors { vip, nodes: Vec::new(), nobody: true };
        assert_eq!(places.position_of(&no_holder), Some("c.toml:2:8"));
        assert_eq!(map_of("{").position_of(&taken), None);
    }

    #[test]
    fn ipvs_warning_points_at_the_key() {
        let text =
            "[ipvs.node.d9.sysctl]\nsloppy = 1\nconntrak = 1\n\n[ipvs.sysctl]\n  sloppy = 0\n";
        let places = map_of(text);
        let lacks = |sysctl: &str| Warning::DirectorsLackSysctl {
            sysctl: sysctl.to_owned(),
            near: None,
            nodes: Vec::new(),
        };
        assert_eq!(
            places.position_of(&lacks("sloppy")),
            Some("c.toml:6:3"),
            "the global setting wins"
        );
        assert_eq!(places.position_of(&lacks("conntrak")), Some("c.toml:3:1"));
        let unknown_director =
            Warning::IpvsNamesNoDirector { node: "d9".parse().unwrap(), near: None };
        assert_eq!(places.position_of(&unknown_director), Some("c.toml:1:12"));
    }
}
