//! Turns the new text of one item into a new rule set, through the cluster file's parser.
//!
//! Exporting and parsing 10,000 servers would take most of an edit's time. The first attempt
//! therefore writes only what the item can affect, and describes the rest to the validation in its
//! resolved form. If that fails, the whole configuration decides and supplies the messages.

use super::{
    super::{
        Draft, parse_with,
        server::DraftServer,
        service::{self, DraftService},
        to_toml,
    },
    item::Item,
};
use crate::{Budget, Problems, files::Input};
use lvs_model::{Definitions, RealServer, ServerOrigin, Service, ServiceName, state::RuleSet};
use std::collections::{BTreeMap, BTreeSet};

/// A configuration with one item replaced, added or removed.
pub(super) struct EditedConfig<'a> {
    pub(super) rules: &'a RuleSet,
    pub(super) item: &'a Item,
    /// The item's new table; `None` removes it.
    pub(super) text: Option<&'a str>,
}

/// How much of a configuration is written and parsed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EditScope {
    /// The services and servers that the item can affect.
    Affected,
    Everything,
}

impl EditedConfig<'_> {
    /// Parses the whole configuration.
    pub(super) fn parse_all(&self) -> Result<RuleSet, Problems> {
        let document = self.write(EditScope::Everything);
        parse_with(document.input(), Budget::FULL, |_| ())
    }

    /// Like [`EditedConfig::parse_all`] unless the item is renamed; `None` if that has to decide.
    pub(super) fn parse_affected(&self) -> Option<RuleSet> {
        let document = self.write(EditScope::Affected);
        let affected = self.affected_services();
        let describe_rest =
            |draft: &mut Draft| self.describe_rest(draft, &affected, document.text.len());
        let mut parsed = parse_with(document.input(), Budget::FULL, describe_rest).ok()?;
        for (name, before) in &self.rules.services {
            if !affected.contains(name) {
                parsed.services.insert(name.clone(), before.clone());
            } else if let Some(now) = parsed.services.get(name)
                && self.keeps_servers()
                && now.written.is_some() != before.written.is_some()
            {
                // The servers that were left out would be written differently now.
                return None;
            }
        }
        if !self.writes_pools(EditScope::Affected) {
            parsed.definitions = self.definitions_with(&parsed.definitions);
        }
        Some(parsed)
    }

    /// True unless servers inherit from the item.
    fn keeps_servers(&self) -> bool {
        !matches!(self.item, Item::Service(_) | Item::Pool(_))
    }

    /// True if the text includes all servers of all pools.
    fn writes_pools(&self, scope: EditScope) -> bool {
        scope == EditScope::Everything || !self.keeps_servers()
    }

    fn affected_services(&self) -> BTreeSet<ServiceName> {
        match self.item {
            Item::Service(name) | Item::Server(name, _) => [name.clone()].into(),
            Item::Vip(_) | Item::Pool(_) | Item::PoolServer(..) => {
                self.item.users(self.rules).into_iter().collect()
            }
        }
    }

    /// True if a server stays as it is although its service is parsed again.
    fn is_kept(&self, service: &Service, server: &RealServer) -> bool {
        let is_edited = match (self.item, server.origin) {
            (Item::Server(_, name), ServerOrigin::Listed)
            | (Item::PoolServer(_, name), ServerOrigin::Pool) => *name == server.name,
            _ => false,
        };
        let written = service.written.as_ref();
        let has_text = written.is_some_and(|written| written.servers.contains_key(&server.name));
        self.keeps_servers() && !is_edited && !has_text && !server.is_selected()
    }

    /// The current definitions, with the edited server of a pool taken from `parsed`.
    fn definitions_with(&self, parsed: &Definitions) -> Definitions {
        let mut definitions = self.rules.definitions.clone();
        if let Item::PoolServer(name, server) = self.item
            && let Some((pool, parsed)) =
                definitions.pools.get_mut(name).zip(parsed.pools.get(name))
        {
            pool.servers.remove(server);
            pool.servers.extend(parsed.servers.clone());
        }
        definitions
    }

    /// Adds the services and servers that the text leaves out. Their positions follow `end`.
    fn describe_rest(&self, draft: &mut Draft, affected: &BTreeSet<ServiceName>, mut end: usize) {
        let mut next_position = || {
            end += 1;
            end
        };
        for parsed in &mut draft.services {
            let name = parsed.name.as_ref().map(|name| &name.value);
            let Some(service) = name.and_then(|name| self.rules.services.get(name)) else {
                continue;
            };
            let kept = service.servers.values().filter(|server| self.is_kept(service, server));
            parsed.kept_servers =
                kept.map(|server| (server.name.clone(), server.clone())).collect();
            let kept = parsed.kept_servers.values();
            parsed
                .servers
                .extend(kept.map(|server| DraftServer::of_current(server, next_position())));
        }
        for service in self.rules.services.values().filter(|of| !affected.contains(&of.name)) {
            let mut current = DraftService::of_current(service, next_position());
            let template = service.selection().map(|selection| &selection.template);
            let servers = service.servers.values().filter(|server| !server.is_selected());
            let servers = servers.chain(template);
            current.servers =
                servers.map(|server| DraftServer::of_current(server, next_position())).collect();
            draft.services.push(current);
        }
    }

    /// Writes the edited item after its siblings, so that a conflict is reported for it.
    fn write(&self, scope: EditScope) -> GeneratedFile {
        let RuleSet { vips, services, definitions, .. } = self.rules;
        let settings = RuleSet {
            vips: BTreeMap::new(),
            services: BTreeMap::new(),
            definitions: Definitions { pools: BTreeMap::new(), ..definitions.clone() },
            ..self.rules.clone()
        };
        let starts = vec![(0, "shared settings".to_owned())];
        let mut document = GeneratedFile { text: to_toml(&settings), starts };

        let groups = vips.keys().cloned().map(Item::Vip);
        for group in self.in_order(groups, matches!(self.item, Item::Vip(_))) {
            document.push(&group, self.text_of(&group));
        }
        let pools = definitions.pools.keys().cloned().map(Item::Pool);
        for pool in self.in_order(pools, matches!(self.item, Item::Pool(_))) {
            document.push(&pool, self.text_of(&pool));
            let Item::Pool(name) = &pool else { continue };
            let listed = definitions.pools.get(name).filter(|_| self.writes_pools(scope));
            let listed = listed.into_iter().flat_map(|pool| pool.servers.keys());
            let listed = listed.map(|server| Item::PoolServer(name.clone(), server.clone()));
            let has_item = matches!(self.item, Item::PoolServer(of, _) if of == name);
            for server in self.in_order(listed, has_item) {
                document.push(&server, self.text_of(&server));
            }
        }
        let names = match scope {
            EditScope::Affected => self.affected_services(),
            EditScope::Everything => services.keys().cloned().collect(),
        };
        let has_item = matches!(self.item, Item::Service(_));
        for item in self.in_order(names.into_iter().map(Item::Service), has_item) {
            document.push(&item, self.text_of(&item));
            if let Item::Service(name) = &item
                && let Some(service) = services.get(name)
            {
                self.write_servers(service, scope, &mut document);
            }
        }
        document
    }

    fn write_servers(&self, of: &Service, scope: EditScope, document: &mut GeneratedFile) {
        let inherited = service::inherited_method(of);
        let is_written =
            |server: &&RealServer| scope == EditScope::Everything || !self.is_kept(of, server);
        for server in service::listed_servers(of).filter(is_written) {
            let item = Item::Server(of.name.clone(), server.name.clone());
            if item != *self.item {
                document.push(&item, None);
                service::write_server(&mut document.text, of, server, inherited)
                    .expect("writing to a string cannot fail");
            }
        }
        if matches!(self.item, Item::Server(service, _) if *service == of.name) {
            document.push(self.item, self.text_of(self.item));
        }
    }

    /// The siblings without the edited item, followed by it if it belongs here and is not removed.
    fn in_order(&self, siblings: impl Iterator<Item = Item>, has_item: bool) -> Vec<Item> {
        let edited = (has_item && self.text.is_some()).then(|| self.item.clone());
        siblings.filter(|sibling| sibling != self.item).chain(edited).collect()
    }

    fn text_of(&self, item: &Item) -> Option<String> {
        if item == self.item { self.text.map(str::to_owned) } else { item.text(self.rules) }
    }
}

/// A generated cluster file, with the offset of each item.
struct GeneratedFile {
    text: String,
    starts: Vec<(usize, String)>,
}

impl GeneratedFile {
    fn push(&mut self, item: &Item, text: Option<String>) {
        self.starts.push((self.text.len(), item.to_string()));
        self.text.extend(text);
    }

    fn input(&self) -> Input<'_> {
        Input { name: "the edit", text: &self.text, starts: &self.starts, is_generated: true }
    }
}
