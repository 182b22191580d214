//! Tests of settings against a fake /proc/sys.

use super::*;
use lvs_base::io::test_clock::{self, StoppedClock};
use std::assert_matches;

const IGNORE: &str = "net/ipv4/conf/all/arp_ignore";
const ANNOUNCE: &str = "net/ipv4/conf/all/arp_announce";

/// A fake `/proc/sys` and a data directory, removed on drop.
struct Machine {
    root: PathBuf,
    settings: Settings,
    _clock: StoppedClock,
}

impl Machine {
    fn new(name: &str) -> Self {
        let root =
            std::env::temp_dir().join(format!("lvs-agent-sysctl-{name}-{}", std::process::id()));
        let directory = root.join("sys");
        let boot_id = root.join("boot_id");
        for setting in &ARP_SILENCE {
            fs::create_dir_all(directory.join(&*setting.name).parent().unwrap()).unwrap();
        }
        let machine = Self {
            settings: Settings {
                directory,
                boot_id,
                ..Settings::open(&root, Addresses::open().unwrap())
            },
            root,
            _clock: test_clock::stop(),
        };
        machine.boot("first");
        machine
    }

    fn boot(&self, id: &str) {
        fs::write(&self.settings.boot_id, format!("{id}\n")).unwrap();
        ARP_SILENCE.iter().for_each(|setting| self.write(&setting.name, 0));
    }

    fn write(&self, name: &str, value: i64) {
        fs::write(self.settings.directory.join(name), value.to_string()).unwrap();
    }

    /// The current and the original value of a sysctl.
    async fn values(&self, name: &str) -> (i64, Option<i64>) {
        let number = |text: &String| text.parse().unwrap();
        let original = self.settings.original_values().unwrap();
        (
            number(&self.settings.current_values(&original).await.unwrap()[name]),
            original.get(name).map(number),
        )
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.root).ok();
    }
}

#[tokio::test(start_paused = true)]
async fn restore_affects_only_its_setting() {
    let machine = Machine::new("comes-and-goes");
    machine.settings.set(IGNORE, "1").await.unwrap();
    machine.settings.set(ANNOUNCE, "2").await.unwrap();
    assert_eq!(
        (machine.values(IGNORE).await, machine.values(ANNOUNCE).await),
        ((1, Some(0)), (2, Some(0)))
    );
    machine.settings.restore(IGNORE).await.unwrap();
    assert_eq!(
        (machine.values(IGNORE).await, machine.values(ANNOUNCE).await),
        ((0, None), (2, Some(0)))
    );
    machine.settings.restore(ANNOUNCE).await.unwrap();
    assert_eq!(machine.values(ANNOUNCE).await, (0, None));
    assert!(!machine.settings.record.exists());
}

#[tokio::test(start_paused = true)]
async fn own_values_never_become_the_original() {
    let machine = Machine::new("own");
    machine.write(ANNOUNCE, 1);
    machine.settings.set(ANNOUNCE, "2").await.unwrap();
    machine.write(ANNOUNCE, 0); // drift, corrected below
    machine.settings.set(ANNOUNCE, "2").await.unwrap();
    machine.settings.set(ANNOUNCE, "2").await.unwrap();
    machine.settings.restore(ANNOUNCE).await.unwrap();
    assert_eq!(machine.values(ANNOUNCE).await, (1, None));
}

#[tokio::test(start_paused = true)]
async fn restore_keeps_an_operators_later_value() {
    let machine = Machine::new("chosen");
    machine.settings.set(ANNOUNCE, "2").await.unwrap();
    machine.write(ANNOUNCE, 1);
    machine.settings.restore(ANNOUNCE).await.unwrap();
    assert_eq!(machine.values(ANNOUNCE).await, (1, None));
}

#[tokio::test(start_paused = true)]
async fn value_switched_by_the_kernel_is_still_restored() {
    let machine = Machine::new("switched");
    let drop_entry = "net/ipv4/vs/drop_entry";
    fs::create_dir_all(machine.settings.directory.join(IPVS_SYSCTLS)).unwrap();
    machine.write(drop_entry, 0);
    machine.settings.set(drop_entry, "1").await.unwrap();
    machine.write(drop_entry, 2);
    assert_eq!(machine.values(drop_entry).await, (2, Some(0)));
    machine.settings.restore(drop_entry).await.unwrap();
    assert_eq!(machine.values(drop_entry).await, (0, None));
}

#[tokio::test(start_paused = true)]
async fn record_of_an_earlier_boot_is_ignored() {
    let machine = Machine::new("reboot");
    machine.write(ANNOUNCE, 1);
    machine.settings.set(ANNOUNCE, "2").await.unwrap();
    machine.boot("second");
    assert_eq!(machine.values(ANNOUNCE).await, (0, None));
    machine.settings.set(ANNOUNCE, "2").await.unwrap();
    machine.settings.restore(ANNOUNCE).await.unwrap();
    assert_eq!(machine.values(ANNOUNCE).await, (0, None));
}

#[tokio::test(start_paused = true)]
async fn original_is_kept_in_memory_until_it_can_be_saved() {
    let mut machine = Machine::new("disk");
    let directory = machine.root.join("not-yet");
    machine.settings.record = directory.join(RECORD);
    machine.settings.set(IGNORE, "1").await.unwrap();
    assert_eq!(machine.values(IGNORE).await, (1, Some(0)));
    fs::create_dir(directory).unwrap();
    machine.settings.original_values().unwrap();
    machine.settings.records = Records::default();
    machine.settings.restore(IGNORE).await.unwrap();
    assert_eq!(machine.values(IGNORE).await, (0, None));
}

#[tokio::test(start_paused = true)]
async fn all_ipvs_sysctls_are_read_and_missing_ones_fail() {
    let machine = Machine::new("ipvs");
    assert_matches!(
        machine.settings.set("net/ipv4/vs/conntrack", "1").await,
        Err(DataPlaneError::File { action: "find", .. })
    );
    fs::create_dir_all(machine.settings.directory.join(IPVS_SYSCTLS)).unwrap();
    machine.write("net/ipv4/vs/of_a_newer_kernel", 7);
    fs::write(machine.settings.directory.join(IPVS_SYSCTLS).join("sync_threshold"), "3\t50\n")
        .unwrap();
    let present = machine.settings.current_values(&BTreeMap::new()).await.unwrap();
    let ipvs: Vec<_> =
        present.into_iter().filter(|(name, _)| name.starts_with(IPVS_SYSCTLS)).collect();
    let expected = [("of_a_newer_kernel", "7"), ("sync_threshold", "3 50")];
    assert_eq!(
        ipvs,
        expected.map(|(name, value)| (format!("{IPVS_SYSCTLS}/{name}"), value.to_owned()))
    );
    machine.settings.set("net/ipv4/vs/of_a_newer_kernel", "8").await.unwrap();
    fs::remove_dir_all(machine.settings.directory.join(IPVS_SYSCTLS)).unwrap(); // the module is unloaded
    machine.settings.restore("net/ipv4/vs/of_a_newer_kernel").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn interface_names_may_contain_dots() {
    let machine = Machine::new("vlan");
    let redirects = "net/ipv4/conf/eth0.100/send_redirects";
    fs::create_dir_all(machine.settings.directory.join("net/ipv4/conf/eth0.100")).unwrap();
    machine.write(redirects, 1);
    machine.settings.set(redirects, "0").await.unwrap();
    assert_eq!(machine.values(redirects).await, (0, Some(1)));
}

/// A machine on which release 2ff94a5 has changed two sysctls.
fn with_legacy_record(name: &str) -> Machine {
    let machine = Machine::new(name);
    let record = r#"{"version": 1, "boot": "first", "values": {"all/arp_ignore": 0, "all/arp_announce": 1}}"#;
    fs::write(machine.root.join("arp-former.json"), record).unwrap();
    machine.write(IGNORE, 1);
    machine.write(ANNOUNCE, 2);
    machine
}

#[tokio::test(start_paused = true)]
async fn a_legacy_record_is_restored_and_removed() {
    let machine = with_legacy_record("legacy");
    machine.settings.restore(IGNORE).await.unwrap();
    assert_eq!(
        (machine.values(IGNORE).await, machine.values(ANNOUNCE).await),
        ((0, None), (2, Some(1)))
    );
    assert!(!machine.root.join("arp-former.json").exists());
    machine.settings.restore(ANNOUNCE).await.unwrap();
    assert_eq!(machine.values(ANNOUNCE).await, (1, None));
}

#[tokio::test(start_paused = true)]
async fn a_crash_before_the_legacy_record_is_removed_loses_nothing() {
    let machine = with_legacy_record("legacy-crash");
    let path = machine.root.join("arp-former.json");
    let legacy = fs::read(&path).unwrap();
    machine.settings.set(IGNORE, "2").await.unwrap();
    fs::write(&path, legacy).unwrap();
    machine.settings.restore(IGNORE).await.unwrap();
    assert_eq!(
        (machine.values(IGNORE).await, machine.values(ANNOUNCE).await),
        ((0, None), (2, Some(1)))
    );
}

#[tokio::test(start_paused = true)]
async fn a_legacy_record_of_an_earlier_boot_is_ignored() {
    let machine = with_legacy_record("legacy-reboot");
    machine.boot("second");
    assert_eq!(machine.settings.original_values().unwrap(), BTreeMap::new());
}

#[tokio::test(start_paused = true)]
async fn every_release_keeps_its_original_sysctls() {
    let folders = |path: PathBuf| {
        fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_dir())
    };
    let releases = folders(lvs_base::io::scratch::repository_root().join("cluster-tests/releases"));
    let mut checked = 0;
    for state in releases.flat_map(|release| folders(release.join("states"))) {
        let settings = Settings::open(&state.join("data"), Addresses::open().unwrap());
        let original =
            Settings { boot_id: state.join("boot_id"), ..settings }.original_values().unwrap();
        for line in fs::read_to_string(state.join("original-sysctls")).unwrap().lines() {
            let (name, value) = line.split_once(" = ").unwrap();
            assert_eq!(
                original.get(&name.replace('.', "/")).map(String::as_str),
                Some(value),
                "{name} in {}",
                state.display()
            );
            checked += 1;
        }
    }
    assert!(checked > 0);
}

#[tokio::test(start_paused = true)]
async fn only_unneeded_ipvs_sysctls_are_cached() {
    let needed = "net/ipv4/vs/sloppy_tcp";
    let other = "net/ipv4/vs/drop_entry";
    let mut machine = Machine::new("cached");
    machine.settings.watch([needed.to_owned()].into());
    machine.values(IGNORE).await;
    fs::create_dir_all(machine.settings.directory.join(IPVS_SYSCTLS)).unwrap();
    for value in [0, 1] {
        [needed, other].into_iter().for_each(|name| machine.write(name, value));
        assert_eq!((machine.values(needed).await.0, machine.values(other).await.0), (value, 0));
    }
    machine.settings.set(other, "2").await.unwrap();
    assert_eq!(machine.values(other).await, (2, Some(1)));
    machine.settings.restore(other).await.unwrap();
    assert_eq!(machine.values(other).await, (1, None));
}

#[tokio::test]
async fn table_in_an_older_record_is_forgotten() {
    let machine = Machine::new("old-table");
    let settings = &machine.settings;
    let name = "source-nat/ipv4";
    let values = [(name.to_owned(), (String::new(), "masqueraded=10.0.0.21,80".to_owned()))].into();
    let boot = settings.read_boot_id().unwrap();
    settings
        .save_record(&SettingsRecord { version: VERSION, boot, values, ..Default::default() })
        .unwrap();
    settings.current_values(&settings.original_values().unwrap()).await.unwrap();
    settings.restore(name).await.unwrap();
    assert_eq!(settings.record().unwrap(), None);
}
