//! Arguments and help of `server`, `service`, `pool` and `vip`, which edit one item.

use super::changes::{ChangeArgs, WaitArgs};
use clap::{Args as ClapArgs, Subcommand};
use lvs_api::EditRequest;
use lvs_model::config::cluster::{EditAction, ItemKind};
use std::collections::BTreeMap;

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
    pub fn edit(&self) -> (ItemKind, EditCommand) {
        let (is_in_pool, edit) = match self.clone() {
            Self::Add(OfServer { args, pool }) => (pool, EditCommand::Add(args)),
            Self::Set(OfServer { args, pool }) => (pool, EditCommand::Set(args)),
            Self::Remove(OfServer { args, pool }) => (pool, EditCommand::Remove(args)),
        };
        (if is_in_pool { ItemKind::PoolServer } else { ItemKind::Server }, edit)
    }
}

/// Defines the subcommands of an item that has no options of its own. They differ only in their help.
macro_rules! subcommands {
    ($name:ident, $kind:ident, $noun:literal, $add:ident, $set:ident, $remove:ident) => {
        #[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
        pub enum $name {
            #[command(about = concat!("Add a ", $noun), after_help = $add)]
            Add(AddArgs),
            #[command(about = concat!("Change keys of a ", $noun), after_help = $set)]
            Set(SetArgs),
            #[command(about = concat!("Remove a ", $noun), after_help = $remove)]
            Remove(RemoveArgs),
        }

        impl $name {
            pub fn edit(&self) -> (ItemKind, EditCommand) {
                let edit = match self.clone() {
                    Self::Add(args) => EditCommand::Add(args),
                    Self::Set(args) => EditCommand::Set(args),
                    Self::Remove(args) => EditCommand::Remove(args),
                };
                (ItemKind::$kind, edit)
            }
        }
    };
}

subcommands!(
    ServiceCommand,
    Service,
    "service",
    SERVICE_ADD_HELP,
    SERVICE_SET_HELP,
    SERVICE_REMOVE_HELP
);
subcommands!(PoolCommand, Pool, "pool", POOL_ADD_HELP, POOL_SET_HELP, POOL_REMOVE_HELP);
subcommands!(VipCommand, Vip, "VIP group", VIP_ADD_HELP, VIP_SET_HELP, VIP_REMOVE_HELP);

pub(super) const SERVER_HELP: &str = "\
Adds, changes or removes one real server without a cluster file. Each edit is validated like a \
file and makes one revision. Concurrent edits never overwrite each other.

Examples:
  lvs-agent server add http/r4 10.0.0.24 weight=2
  lvs-agent server set http/r4 weight=5
  lvs-agent server remove http/r4 --drain 5m

Make the same change in your cluster file, or the next `apply` undoes it; `plan` warns about that.";

const SERVER_ADD_HELP: &str = "\
Adds a real server with the keys of [[service.server]]. The first may be the bare address. Adding \
an identical server again changes nothing.

Examples:
  lvs-agent server add http/r4 10.0.0.24
  lvs-agent server add http/r5 address=10.0.0.25 weight=2 check.port=8080
  lvs-agent server add --pool web/r6 10.0.0.26 --wait";

const SERVER_SET_HELP: &str = "\
Changes keys of [[service.server]], and keeps the others. For a temporary weight, use `lvs-agent \
weight`.

Examples:
  lvs-agent server set http/r4 weight=5 -m 'new hardware'
  lvs-agent server set http/r4 --unset upper_threshold
  lvs-agent server set --pool web/r6 address=10.0.0.36";

const SERVER_REMOVE_HELP: &str = "\
Removes a real server from the configuration. That ends its connections, unless --drain or the \
service's `drain_removed` gives them time.

Examples:
  lvs-agent server remove http/r4 --drain 5m
  lvs-agent server remove --pool web/r6 --if-exists";

pub(super) const SERVICE_HELP: &str = "\
Adds, changes or removes one service without a cluster file. Each edit is validated like a file \
and makes one revision.

Examples:
  lvs-agent service add https vip=web port=443 check.type=tcp
  lvs-agent service set http scheduler=wrr
  lvs-agent service remove https";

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
Adds, changes or removes one pool of real servers without a cluster file. `lvs-agent server add \
--pool` lists a server in it.

Examples:
  lvs-agent pool add web select.role=web
  lvs-agent pool set web weight=10
  lvs-agent pool remove web";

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
Adds, changes or removes one VIP group without a cluster file. Each edit is validated like a file \
and makes one revision.

Examples:
  lvs-agent vip add mail addresses=10.0.0.101 interface=eth0
  lvs-agent vip set mail 'prefer=[d2,d1]'
  lvs-agent vip remove mail";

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
