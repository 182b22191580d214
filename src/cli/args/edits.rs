//! Arguments and help of `server`, `service`, `pool` and `vip`, which list items or edit one.

use super::changes::{ChangeArgs, GuardArgs, WaitArgs};
use clap::{Args as ClapArgs, Subcommand};
use lvs_api::EditRequest;
use lvs_config::cluster::{EditAction, ItemKind};
use lvs_model::ServiceName;
use std::collections::BTreeMap;

/// A subcommand of any kind of item.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ItemCommand {
    /// With the only service whose servers are listed.
    List(ListArgs, Option<ServiceName>),
    Edit(Box<EditCommand>),
}

/// Arguments of `list`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ClapArgs)]
pub struct ListArgs {
    /// Print a JSON array.
    #[arg(long)]
    pub json: bool,
}

/// An edit of any kind of item.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EditCommand {
    Add(AddArgs),
    Set(SetArgs),
    Remove(RemoveArgs),
}

/// The arguments that all edits have.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ItemArgs {
    /// The item's name; for a server, SERVICE/SERVER.
    #[arg(value_name = "NAME", index = 1)]
    pub name: String,
    /// Refuse unless the configuration is at this revision.
    #[arg(long, value_name = "N")]
    pub if_revision: Option<u64>,
    #[command(flatten)]
    pub change: ChangeArgs,
    #[command(flatten)]
    pub guard: GuardArgs,
    #[command(flatten)]
    pub waiting: WaitArgs,
    /// Print JSON: the new revision, changes and warnings.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `add`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct AddArgs {
    #[command(flatten)]
    pub item: ItemArgs,
    /// Its keys in the cluster file, such as weight=2 or check.path=/up.
    #[arg(value_name = "KEY=VALUE", index = 2)]
    pub settings: Vec<String>,
}

/// Arguments of `set`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct SetArgs {
    #[command(flatten)]
    pub item: ItemArgs,
    /// The keys to change, such as weight=2 or check.path=/up.
    #[arg(value_name = "KEY=VALUE", index = 2, required_unless_present = "unset")]
    pub settings: Vec<String>,
    /// Remove these keys, so that their defaults apply.
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    pub unset: Vec<String>,
    /// Succeed even if a key of --unset is not set.
    #[arg(long, requires = "unset")]
    pub if_exists: bool,
}

/// Arguments of `remove`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct RemoveArgs {
    #[command(flatten)]
    pub item: ItemArgs,
    /// Succeed even if it does not exist.
    #[arg(long)]
    pub if_exists: bool,
}

impl EditCommand {
    pub fn item(&self) -> &ItemArgs {
        match self {
            Self::Add(AddArgs { item, .. })
            | Self::Set(SetArgs { item, .. })
            | Self::Remove(RemoveArgs { item, .. }) => item,
        }
    }

    /// The request for this edit.
    ///
    /// # Errors
    /// A setting is malformed or repeated.
    pub fn request(&self, kind: ItemKind) -> Result<EditRequest, String> {
        let none: &[String] = &[];
        let (action, settings, unset, if_exists) = match self {
            Self::Add(args) => (EditAction::Add, args.settings.as_slice(), none, false),
            Self::Set(args) => {
                (EditAction::Set, args.settings.as_slice(), args.unset.as_slice(), args.if_exists)
            }
            Self::Remove(args) => (EditAction::Remove, none, none, args.if_exists),
        };
        let is_new_server =
            action == EditAction::Add && matches!(kind, ItemKind::Server | ItemKind::PoolServer);
        let mut set = BTreeMap::new();
        for (position, setting) in settings.iter().enumerate() {
            let (key, value) = match setting.split_once('=') {
                Some(pair) => pair,
                None if is_new_server && position == 0 => ("address", setting.as_str()),
                None => return Err(format!("`{setting}` is not KEY=VALUE, like weight=2")),
            };
            if set.insert(key.trim().to_owned(), value.to_owned()).is_some() {
                return Err(format!("`{key}` is given twice: write a list as '{key}=[a,b]'"));
            }
        }
        let item = self.item();
        Ok(EditRequest {
            action,
            kind,
            name: item.name.clone(),
            set,
            unset: unset.to_vec(),
            if_exists,
            base_revision: item.if_revision,
            options: item.change.options(),
        })
    }
}

/// The arguments `A`, for a server.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct OfServer<A: ClapArgs> {
    #[command(flatten)]
    args: A,
    /// The name is POOL/SERVER: edit the pool, and so every service that uses it.
    #[arg(long)]
    pool: bool,
}

/// Subcommands of `server`.
#[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
pub enum ServerCommand {
    /// List the real servers with their state.
    #[command(after_help = SERVER_LIST_HELP)]
    List {
        /// Only the servers of this service.
        #[arg(long, value_name = "NAME")]
        service: Option<ServiceName>,
        #[command(flatten)]
        args: ListArgs,
    },
    /// Add a real server to a service or pool.
    #[command(after_help = SERVER_ADD_HELP)]
    Add(OfServer<AddArgs>),
    /// Change keys of a real server.
    #[command(after_help = SERVER_SET_HELP)]
    Set(OfServer<SetArgs>),
    /// Remove a real server from a service or pool.
    #[command(after_help = SERVER_REMOVE_HELP)]
    Remove(OfServer<RemoveArgs>),
}

impl ServerCommand {
    pub fn split(&self) -> (ItemKind, ItemCommand) {
        let (is_in_pool, edit) = match self.clone() {
            Self::List { service, args } => {
                return (ItemKind::Server, ItemCommand::List(args, service));
            }
            Self::Add(OfServer { args, pool }) => (pool, EditCommand::Add(args)),
            Self::Set(OfServer { args, pool }) => (pool, EditCommand::Set(args)),
            Self::Remove(OfServer { args, pool }) => (pool, EditCommand::Remove(args)),
        };
        (
            if is_in_pool { ItemKind::PoolServer } else { ItemKind::Server },
            ItemCommand::Edit(edit.into()),
        )
    }
}

/// Defines the subcommands of an item that has no options of its own. They differ only in their help.
macro_rules! subcommands {
    ($name:ident, $kind:ident, $noun:literal,
     $list:ident, $add:ident, $set:ident, $remove:ident) => {
        #[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
        pub enum $name {
            #[command(about = concat!("List the ", $noun, "s"), after_help = $list)]
            List(ListArgs),
            #[command(about = concat!("Add a ", $noun), after_help = $add)]
            Add(AddArgs),
            #[command(about = concat!("Change keys of a ", $noun), after_help = $set)]
            Set(SetArgs),
            #[command(about = concat!("Remove a ", $noun), after_help = $remove)]
            Remove(RemoveArgs),
        }

        impl $name {
            pub fn split(&self) -> (ItemKind, ItemCommand) {
                let edit = match self.clone() {
                    Self::List(args) => return (ItemKind::$kind, ItemCommand::List(args, None)),
                    Self::Add(args) => EditCommand::Add(args),
                    Self::Set(args) => EditCommand::Set(args),
                    Self::Remove(args) => EditCommand::Remove(args),
                };
                (ItemKind::$kind, ItemCommand::Edit(edit.into()))
            }
        }
    };
}

subcommands!(
    ServiceCommand,
    Service,
    "service",
    SERVICE_LIST_HELP,
    SERVICE_ADD_HELP,
    SERVICE_SET_HELP,
    SERVICE_REMOVE_HELP
);
subcommands!(
    PoolCommand,
    Pool,
    "pool",
    POOL_LIST_HELP,
    POOL_ADD_HELP,
    POOL_SET_HELP,
    POOL_REMOVE_HELP
);
subcommands!(
    VipCommand,
    Vip,
    "VIP group",
    VIP_LIST_HELP,
    VIP_ADD_HELP,
    VIP_SET_HELP,
    VIP_REMOVE_HELP
);

pub(super) const SERVER_HELP: &str = "\
Lists real servers, or adds, changes or removes one without a cluster file. Each edit is validated \
like a file and makes one revision. Concurrent edits never overwrite each other.

Examples:
  lvs-agent server list
  lvs-agent server add http/web3 10.0.0.23 weight=2
  lvs-agent server set http/web3 weight=5
  lvs-agent server remove http/web3 --drain 5m

Make the same change in your cluster file, or the next `apply` undoes it; `plan` warns about that.";

const SERVER_LIST_HELP: &str = "\
Lists the real servers of every service, with their weight, open connections and state. Works on \
any node.

Examples:
  lvs-agent server list
  lvs-agent server list --service http
  lvs-agent server list --json | jq -r '.[] | select(.state == \"out\") | .name'";

const SERVER_ADD_HELP: &str = "\
Adds a real server with the keys of [[service.server]]. The first may be the bare address. Adding \
an identical server again changes nothing.

Examples:
  lvs-agent server add http/web3 10.0.0.23
  lvs-agent server add http/web3 address=10.0.0.23 weight=2 check.port=8080
  lvs-agent server add --pool app/web3 10.0.0.23 --wait";

const SERVER_SET_HELP: &str = "\
Changes keys of [[service.server]], and keeps the others. For a temporary weight, use `lvs-agent \
weight`.

Examples:
  lvs-agent server set http/web3 weight=5 -m 'new hardware'
  lvs-agent server set http/web3 --unset upper_threshold
  lvs-agent server set --pool app/web3 address=10.0.0.33";

const SERVER_REMOVE_HELP: &str = "\
Removes a real server from the configuration. It gets no new clients, and five minutes to finish \
its TCP connections. --drain or the service's `drain_removed` sets a time for all its clients.

Examples:
  lvs-agent server remove http/web3 --drain 5m
  lvs-agent server remove --pool app/web3 --if-exists";

pub(super) const SERVICE_HELP: &str = "\
Lists services, or adds, changes or removes one without a cluster file. Each edit is validated \
like a file and makes one revision.

Examples:
  lvs-agent service list
  lvs-agent service add https vip=web port=443 check.type=tcp
  lvs-agent service set http scheduler=wrr
  lvs-agent service remove https";

const SERVICE_LIST_HELP: &str = "\
Lists the services, with their VIP group, ports and the number of servers in rotation. Works on \
any node.

Examples:
  lvs-agent service list
  lvs-agent service list --json | jq -r '.[].name'";

const SERVICE_ADD_HELP: &str = "\
Adds a service with the keys of [[service]]. Give it a pool, or add servers with `lvs-agent server \
add`.

Examples:
  lvs-agent service add https vip=web port=443 check.type=tcp
  lvs-agent service add api vip=web 'port=[8080,8443]' pool=web";

const SERVICE_SET_HELP: &str = "\
Changes keys of [[service]], and keeps the others and the servers.

Examples:
  lvs-agent service set http check.path=/healthz --confirm-within 2m
  lvs-agent service set http persistence.timeout=10m
  lvs-agent service set http --unset persistence";

const SERVICE_REMOVE_HELP: &str = "\
Removes a service with its servers, which ends its connections. `lvs-agent rollback` restores it.

Example:
  lvs-agent service remove https -m 'moved to the CDN'";

pub(super) const POOL_HELP: &str = "\
Lists pools of real servers, or adds, changes or removes one without a cluster file. `lvs-agent \
server add --pool` adds a server to a pool.

Examples:
  lvs-agent pool list
  lvs-agent pool add web select.role=web
  lvs-agent pool set web weight=10
  lvs-agent pool remove web";

const POOL_LIST_HELP: &str = "\
Lists the pools, with the labels that they select, their servers and the services that use them. \
Works on any node.

Examples:
  lvs-agent pool list
  lvs-agent pool list --json | jq -r '.[].servers[]'";

const POOL_ADD_HELP: &str = "\
Adds a pool with the keys of [[pool]]. Services use it through their key `pool`.

Examples:
  lvs-agent pool add web select.role=web
  lvs-agent pool add app forward=nat port=8080";

const POOL_SET_HELP: &str = "\
Changes keys of [[pool]], for every service that uses it.

Example:
  lvs-agent pool set web select.release=green --drain 5m";

const POOL_REMOVE_HELP: &str = "\
Removes a pool that no service uses.

Example:
  lvs-agent pool remove app";

pub(super) const VIP_HELP: &str = "\
Lists VIP groups, or adds, changes or removes one without a cluster file. Each edit is validated \
like a file and makes one revision.

Examples:
  lvs-agent vip list
  lvs-agent vip add mail addresses=10.0.0.101 interface=eth0
  lvs-agent vip set mail 'prefer=[lb2,lb1]'
  lvs-agent vip remove mail";

const VIP_LIST_HELP: &str = "\
Lists the VIP groups, with their addresses and their active and standby directors. Works on any \
node.

Examples:
  lvs-agent vip list
  lvs-agent vip list --json | jq -r '.[].holder'";

const VIP_ADD_HELP: &str = "\
Adds a VIP group with the keys of [[vip]]. A director activates it at once.

Examples:
  lvs-agent vip add mail addresses=10.0.0.101 interface=eth0
  lvs-agent vip add gateway addresses=10.0.0.1 interface=eth0 vrrp.vrid=51";

const VIP_SET_HELP: &str = "\
Changes keys of [[vip]], and keeps the others. A list is replaced as a whole.

Examples:
  lvs-agent vip set web 'addresses=[10.0.0.100,10.0.0.102]'
  lvs-agent vip set web --unset prefer";

const VIP_REMOVE_HELP: &str = "\
Removes a VIP group that no service uses. Its director releases the addresses.

Example:
  lvs-agent vip remove mail";
