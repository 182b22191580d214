//! Tests of the comments that an import keeps.

use super::*;
use proptest::{prelude::*, sample::select};

const PAIR: &str = "\
! Edge pair, rack 4

vrrp_script proxy { # cheaper than a request
  script \"pidof haproxy\"
  interval 2 # ticket 17
}
# Public address
vrrp_instance VI_1 {
  state MASTER # BACKUP on the other
  interface eth0
  virtual_router_id 51
  # Higher wins
  priority 110
  virtual_ipaddress {
    10.0.0.100 # www
  }
  track_script {
    proxy
  }
}
# End of the pair
";

fn from_ldirectord(text: &str) -> Import {
    let import = try_ldirectord(text, &Options::default()).unwrap();
    assert_sound(&import);
    import
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part}\nis not in\n{text}");
    }
}

#[test]
fn comments_follow_their_statements_into_both_files() {
    let import = from_keepalived(PAIR);
    assert_sound(&import);
    assert_contains(
        &import.cluster_file,
        &[
            "\n\n# Edge pair, rack 4\n\n# Public address\n[[vip]]\n",
            "addresses = [\"10.0.0.100\"]  # www\n",
            "# BACKUP on the other (state)\n",
            "  # Higher wins\n  priorities = ",
            "\n\n# End of the pair\n",
        ],
    );
    let parts = ["[[track]]  # cheaper than a request\n", "interval = \"2s\"  # ticket 17\n"];
    assert_contains(&import.directors[0].agent_file, &parts);
    assert!(!import.cluster_file.contains("ticket"));
}

#[test]
fn second_director_adds_only_its_own_comments() {
    let backup = PAIR.replace("priority 110", "priority 100 # spare machine");
    let files = MemoryFiles::default().with("master", PAIR).with("backup", backup);
    let sources = ["master", "backup"].map(Source::new);
    let import = crate::keepalived(&sources, &Options::default(), &files).unwrap();
    for text in ["Edge pair", "Public address", "www", "Higher wins", "End of", "}  # spare"] {
        assert_eq!(import.cluster_file.matches(text).count(), 1, "{text}\n{}", import.cluster_file);
    }
    assert!(import.directors.iter().all(|director| director.agent_file.contains("ticket 17")));
}

#[test]
fn shared_pool_and_check_get_the_comments_of_all_users() {
    let import = from_ldirectord(
        "checkinterval=2 # was 10\n\n# Shop\nvirtual=10.0.0.100:80\n\treal=10.0.0.21 gate # rack 1\n\
         \treal=10.0.0.22 gate\n\tscheduler=rr # equal machines\n\trequest=\"up\"\n\t#persistent=60\n\
         # Blog\nvirtual=10.0.0.101:80\n\treal=10.0.0.21 gate # rack 1\n\treal=10.0.0.22 gate # slow\n\
         \trequest=\"up\" # static file\n\tscheduler=rr\n",
    );
    assert_contains(
        &import.cluster_file,
        &[
            "# was 10 (checkinterval)\n",
            "# Shop\n[[service]]\nname = \"10.0.0.100-tcp-80\"",
            "pool = \"servers\"\n# equal machines (scheduler)\n",
            "# persistent=60\n",
            "# Blog\n[[service]]\nname = \"10.0.0.101-tcp-80\"",
            "[[pool.server]]  # rack 1\n  name = \"10.0.0.21\"",
            "[[pool.server]]  # slow\n  name = \"10.0.0.22\"",
            "path = \"/up\"  # static file\n",
        ],
    );
    assert_eq!(import.cluster_file.matches("rack 1").count(), 1);
}

#[test]
fn heartbeat_keeps_the_comments_of_all_its_files() {
    let import = try_heartbeat("node a b\ndeadtime 10 # slow link", "# Web\na 10.0.0.100").unwrap();
    let parts = ["# From ha.cf:\n# slow link (deadtime)\n", "# Web\n[[vip]]"];
    assert_contains(&import.cluster_file, &parts);
}

#[test]
fn passwords_in_comments_reach_no_file() {
    for lines in [
        "#passwd=\"old1old\"",
        "# auth_pass old1old",
        "##\tsecret = old1old",
        "# $DB_PASS=old1old",
        "# key 1 hex:old1old",
        "# old1old was the password",
        "# 密码是old1old",
        "# Password:\n\t# old1old",
        "# mysql -uprobe -pold1old",
        "# http://probe:old1old@db/",
        "#request=\"up?api_key=old1old\"",
        "#checkcommand=\"/bin/probe old1old\"",
        "#stonith_host * baytech 10.0.0.3 admin old1old",
        "passwd=\"hunter2\" # before: old1old",
        "# old1old\n\tpasswd=\"hunter2\"",
        "passwd=\"hunter2\"\n\t# old1old",
        "passwd=\"ab#old1old\"",
        "passwd=\"old1old\"\n\tscheduler=rr\n\t# log in with old1old.\n\tprotocol=tcp",
    ] {
        let import = from_ldirectord(&format!(
            "virtual=10.0.0.100:3306\n\treal=10.0.0.21 gate\n\tlogin=probe\n\t{lines}\n"
        ));
        let files = format!("{}{}", import.cluster_file, import.directors[0].agent_file);
        assert!(!files.contains("old1old"), "{lines}\n{files}");
        assert!(import.report.notes.iter().any(|it| it.contains("may hold a password")), "{lines}");
    }
    let lines = "authentication {\nauth_type PASS # simplest\nauth_pass ab!old1old\n#auth_pass x\n#nopreempt\n}";
    let text = from_keepalived(&instance("A", 1, lines)).cluster_file;
    assert!(text.contains("# simplest") && !text.contains("old1old"), "{text}");
    assert_contains(&text, &["# auth_pass <redacted>", "# nopreempt"]);
}

#[test]
fn comment_in_another_encoding_is_reported() {
    let text = [b"# caf\xe9\n", instance("A", 1, "").as_bytes()].concat();
    let import = try_keepalived(text, &Options::default()).unwrap();
    assert!(!import.cluster_file.contains("caf") && import.report.is_complete());
    assert!(import.report.notes.iter().any(|note| note.contains("iconv")));
}

fn any_comment() -> impl Strategy<Value = String> {
    let toml = ["[[service]]", "\"\"\"", "'''", "]", "port = 1", ":schema x", "\u{1}\u{7f}\u{1b}"];
    let text = prop_oneof![select(toml.to_vec()).prop_map(str::to_owned), "[^\r\n\u{0}]{0,12}"];
    text.prop_map(|text| text.replace('\\', "/"))
}

proptest! {
    #![proptest_config(few_cases())]

    #[test]
    fn comments_never_change_the_configuration(
        comments in prop::collection::vec((any_comment(), 0..3), 30),
    ) {
        let sample = LDIRECTORD.replace("10.0.0.22", "10.0.0.31");
        let commented = |(line, (comment, kind)): (&str, &(String, i32))| match kind {
            0 => format!("{line} #{comment}\n"),
            1 => format!("#{comment}\n{line}\n"),
            _ => format!("{line}\n\t#{comment}\n"),
        };
        let text: String = sample.lines().zip(&comments).map(commented).collect();
        let import = from_ldirectord(&text);
        let plain = from_ldirectord(&sample);
        prop_assert_eq!((settings(&import), &import.rules), (settings(&plain), &plain.rules));
        prop_assert!(!import.cluster_file.contains("\n#:"));
    }
}
