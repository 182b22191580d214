//! Tests of how `configure` handles agent.toml, without systemd.

use super::*;
use crate::CliCommand;
use clap::Parser;
use lvs_api::fake::SocketDir;
use lvs_base::io::test_clock;
use lvs_config::{agent_file::TEMPLATE, load_agent};
use lvs_model::{NodeId, TimingProfile};
use lvs_transport::files;
use std::{fs, os::unix::fs::PermissionsExt};

/// A temporary directory, removed on drop.
struct ConfigDir(SocketDir);

impl ConfigDir {
    fn new(name: &str) -> Self {
        let dir = Self(SocketDir::new(&format!("configure-{name}")));
        fs::create_dir_all(dir.file().parent().unwrap()).unwrap();
        dir
    }

    fn file(&self) -> PathBuf {
        self.0.socket().with_file_name("agent.toml")
    }

    fn text(&self) -> String {
        fs::read_to_string(self.file()).unwrap()
    }

    fn write(&self, text: &str) {
        fs::write(self.file(), text).unwrap();
    }

    /// Returns the paths of backup files.
    fn backups(&self) -> Vec<PathBuf> {
        let entries =
            fs::read_dir(self.file().parent().unwrap()).unwrap().map(|entry| entry.unwrap().path());
        entries.filter(|path| path.to_string_lossy().contains(".bak-")).collect()
    }

    async fn configure(&self, options: &str) -> Result<Exit, CommandFailure> {
        let line = format!(
            "lvs-agent --config {} configure --no-service --node d1 {options}",
            self.file().display()
        );
        let args = Args::try_parse_from(line.split_whitespace()).unwrap();
        let CliCommand::Configure(opts) = &args.command else { panic!("{args:?}") };
        run(&args, opts).await
    }
}

fn identity(name: &str) -> NodeIdentity {
    NodeIdentity {
        cluster_id: "0123456789abcdef".to_owned(),
        node_id: NodeId(1),
        name: name.parse().unwrap(),
        timing: TimingProfile::Lan,
        bootstrap_peers: Vec::new(),
    }
}

#[tokio::test(start_paused = true)]
async fn file_is_written_once_and_backed_up_on_change() {
    let _clock = test_clock::stop();
    let dir = ConfigDir::new("written");
    dir.write(TEMPLATE);
    assert_eq!(
        dir.configure("--roles director --address 192.0.2.11 --dry-run").await,
        Ok(Exit::Ok)
    );
    assert_eq!(dir.text(), TEMPLATE, "a dry run changes nothing");
    assert_eq!(
        dir.configure("--roles director --address 192.0.2.11 --interface eth7").await,
        Ok(Exit::Ok)
    );
    let first = dir.text();
    let config = load_agent(&dir.file()).unwrap();
    assert_eq!(
        (config.address.to_string().as_str(), config.interface.as_deref()),
        ("192.0.2.11:7400", Some("eth7"))
    );
    assert_eq!(fs::metadata(dir.file()).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(dir.configure("--roles director --address 192.0.2.11").await, Ok(Exit::Ok));
    assert_eq!(
        (dir.text(), dir.backups().len()),
        (first.clone(), 0),
        "the file is up to date, and the template is not backed up"
    );
    assert_eq!(
        dir.configure("--roles real-server --address 192.0.2.11 --interface eth7").await,
        Ok(Exit::Ok)
    );
    assert_eq!(
        load_agent(&dir.file()).unwrap().interface,
        None,
        "real servers have no `interface`"
    );
    assert_eq!(
        dir.backups().iter().map(|path| fs::read_to_string(path).unwrap()).collect::<Vec<_>>(),
        [first]
    );
}

#[tokio::test(start_paused = true)]
async fn edited_file_is_replaced_only_with_force() {
    let _clock = test_clock::stop();
    let dir = ConfigDir::new("edited");
    let edited =
        "node = \"d1\"\nroles = [\"director\"]\naddress = \"192.0.2.11\"\nlog = \"debug\"\n";
    dir.write(edited);
    let refused =
        dir.configure("--roles director --address 192.0.2.11 --zone z1").await.unwrap_err();
    assert_eq!(refused.exit, Exit::Refused);
    assert!(
        refused.lines.iter().any(|line| line == "  zone = \"z1\"")
            && refused.lines.last().unwrap().contains("--force"),
        "{refused:?}"
    );
    assert_eq!(
        dir.configure("--roles director --address 192.0.2.11").await,
        Ok(Exit::Ok),
        "the file is up to date"
    );
    assert_eq!((dir.text().as_str(), dir.backups().len()), (edited, 0));
    assert_eq!(
        dir.configure("--roles director --address 192.0.2.11 --zone z1 --force").await,
        Ok(Exit::Ok)
    );
    assert!(dir.text().contains("\nzone = \"z1\"\n") && !dir.text().contains("debug"));
    assert_eq!(fs::read_to_string(&dir.backups()[0]).unwrap(), edited);
}

#[tokio::test(start_paused = true)]
async fn symlink_is_followed_and_directory_created() {
    let _clock = test_clock::stop();
    let dir = ConfigDir::new("link");
    let target = dir.file().with_file_name("folder").join("real.toml");
    fs::create_dir(target.parent().unwrap()).unwrap();
    fs::write(&target, TEMPLATE).unwrap();
    std::os::unix::fs::symlink(&target, dir.file()).unwrap();
    assert_eq!(dir.configure("--roles witness --address 192.0.2.11").await, Ok(Exit::Ok));
    assert!(
        fs::symlink_metadata(dir.file()).unwrap().is_symlink()
            && fs::read_to_string(&target).unwrap().contains("\"witness\"")
    );
    let deep = dir.file().with_file_name("a").join("b").join("agent.toml");
    let line = format!(
        "lvs-agent --config {} configure --no-service --roles witness --address 192.0.2.11",
        deep.display()
    );
    let args = Args::try_parse_from(line.split(' ')).unwrap();
    let CliCommand::Configure(opts) = &args.command else { panic!("{args:?}") };
    assert_eq!(run(&args, opts).await, Ok(Exit::Ok));
    assert!(load_agent(&deep).is_ok());
}

#[tokio::test(start_paused = true)]
async fn member_keeps_its_name_and_is_warned_of_changes() {
    let _clock = test_clock::stop();
    let dir = ConfigDir::new("member");
    let data = dir.file().with_file_name("data");
    fs::create_dir(&data).unwrap();
    identity("d9").save(&data).unwrap();
    assert!(data.join(files::IDENTITY).exists());
    dir.write(&format!(
        "node = \"d1\"\nroles = [\"director\"]\naddress = \"192.0.2.11\"\ndata_dir = \"{}\"\n",
        data.display()
    ));
    let refused = dir.configure("--roles director --address 192.0.2.11").await.unwrap_err();
    assert_eq!(refused.exit, Exit::Refused);
    assert!(refused.lines[0].contains("pass --node d9"), "{refused:?}");

    identity("d1").save(&data).unwrap();
    let existing = ExistingFile::read(&dir.file()).unwrap().config.unwrap();
    let moved = AgentConfig { address: "192.0.2.12:7400".parse().unwrap(), ..existing.clone() };
    let line = "lvs-agent configure --roles director";
    let args = Args::try_parse_from(line.split(' ')).unwrap();
    let CliCommand::Configure(opts) = &args.command else { panic!("{args:?}") };
    let mut warnings = Vec::new();
    assert_eq!(
        current_cluster(opts, &moved, Some(&existing), &mut warnings),
        Ok(Some("0123456789abcdef".to_owned()))
    );
    assert_eq!(
        warnings,
        ["at its next start, d1 will notify cluster 0123456789abcdef of its move from \
             192.0.2.11 to 192.0.2.12"]
    );
    let other = AgentConfig {
        roles: "witness".parse::<Role>().map(|role| Roles::new([role]).unwrap()).unwrap(),
        ..existing.clone()
    };
    warnings.clear();
    current_cluster(opts, &other, Some(&existing), &mut warnings).unwrap();
    assert!(
        warnings.len() == 1
            && warnings[0].contains("`lvs-agent node set-roles d1 --roles witness`"),
        "{warnings:?}"
    );
}

#[test]
fn member_without_node_key_keeps_its_name() {
    let dir = ConfigDir::new("renamed-host");
    let data = dir.file().with_file_name("data");
    fs::create_dir(&data).unwrap();
    let unnamed = format!(
        "roles = [\"director\"]\naddress = \"192.0.2.11\"\ndata_dir = \"{}\"\n",
        data.display()
    );
    identity("former-host-name").save(&data).unwrap();
    dir.write(&unnamed);
    assert_eq!(load_agent(&dir.file()).unwrap().node.as_str(), "former-host-name");

    dir.write(&format!("node = \"d1\"\n{unnamed}"));
    assert_eq!(
        load_agent(&dir.file()).unwrap().node.as_str(),
        "d1",
        "an explicit name is never overridden"
    );
}
