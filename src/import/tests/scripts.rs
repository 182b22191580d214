//! Tests of what an import finds in keepalived's scripts.

use super::{MAIN, assert_has, assert_outcome, from_keepalived, instance};
use crate::{
    FileAccess, Import, MemoryFiles, Options, Source,
    Treatment::{Carried, Changed, Unsupported},
};
use proptest::prelude::*;
use std::{
    io,
    path::{Path, PathBuf},
};

/// Files on which keepalived is known to run.
struct Director(MemoryFiles);

impl FileAccess for Director {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.0.read(path)
    }

    fn glob(&self, pattern: &str) -> Vec<PathBuf> {
        self.0.glob(pattern)
    }

    fn is_directory(&self, path: &Path) -> bool {
        self.0.is_directory(path)
    }

    fn is_executable(&self, path: &Path) -> bool {
        path.extension().is_none() && self.0.read(path).is_ok()
    }

    fn is_director(&self) -> bool {
        true
    }
}

fn on_director(conf: &str, script: &str) -> Import {
    let files = MemoryFiles::default()
        .with(MAIN, conf)
        .with("/etc/passwd", "root:x:0:0::/:\nweb:x:990:990::/:\nminus:x:4294967295:9::/:\n")
        .with("/etc/group", "root:x:0:\nadm:x:4:\nminus:x:4294967295:\n")
        .with("/usr/bin/killall", "\0")
        .with("/bin/bash", "\0")
        .with("/opt/lib.sh", "give_up() {\n  service keepalived stop\n}\n")
        .with("/opt/check", script);
    crate::keepalived(&[Source::new(MAIN)], &Options::default(), &Director(files)).unwrap()
}

fn tracking(lines: &str) -> String {
    format!("vrrp_script s {{\n{lines}\n}}\n{}", instance("A", 1, "track_script {\ns\n}"))
}

/// Asserts the outcome of a track with each of these scripts, and a part of its note.
#[track_caller]
fn assert_tracks(scripts: &[&str], outcome: crate::Treatment, note: &str) {
    for script in scripts {
        let import = on_director(&tracking("script /opt/check"), script);
        let line = &import.report.lines[1];
        let has_note = line.note.as_deref().unwrap_or_default().contains(note);
        assert!(line.outcome == outcome && has_note, "{script}\n{line:?}");
    }
}

#[test]
fn every_way_to_stop_keepalived_is_found() {
    let scripts = [
        "pidof nginx || /usr/bin/systemctl stop keepalived.service",
        "sudo -u root -n systemctl --no-block stop nginx keepalived &>/dev/null",
        "if [ `ps -C nginx --no-header |wc -l` -eq 0 ];then killall keepalived;fi",
        "[ $# = 0 ] && /etc/rc.d/init.d/keepalived stop",
        "service keepalived stop\r\n",
        "timeout 5s nohup invoke-rc.d \\\n keepalived stop &",
        "pkill -9 keepalive",
        "pkill -f '^/usr/sbin/[k]eepalived -D'",
        "pkill -F /run/keepalived.pid",
        "kill -TERM `cat /var/run/keepalived.pid`",
        "kill \"$(cat \"/run/keepalived.$(hostname).pid\")\"",
        "kill $(</run/keepalived/vrrp.pid)",
        "kill $PPID",
        "f=/run/keepalived.pid\nread -r p <$f\nkill -s KILL \"${p}\"",
        "ps -ef | grep keepalived | grep -v grep | awk '{print $2}' |\n xargs -r kill -9",
        "ps ax | awk '/keepalived/ {print $1}' | xargs -I {} kill {}",
        "for p in $(pgrep keepalived); do kill $p; done",
        "pidof keepalived | while read p; do kill $p; done",
        "off() { $CTL stop \"$1\"; }\nCTL=$(which systemctl)\noff keepalived\noff nginx",
        "function off {\n  $STOP\n}\nSTOP='service keepalived stop'",
        "all=(nginx \"keepalived\")\nfor s in \"${all[@]}\"; do service $s stop; done",
        "/bin/sh -ec 'systemctl stop keepalived'",
        "su - root -c \"killall keepalived\"",
        "ssh -o A=b -p 22 10.0.0.2 'systemctl stop keepalived'",
        "echo 'systemctl stop keepalived' | at now",
        "bash <<EOF\nkillall keepalived\nEOF",
        "cat <<-'EOF'\n\tit's down\n\tEOF\n(sleep 1; docker stop keepalived) &",
        "case $1 in\n a) exit ;;\n *) start-stop-daemon --stop --name keepalived ;;\nesac",
        ". \"$(dirname \"$0\")/lib.sh\"",
        "#!/usr/bin/env python3\nsubprocess.call(['systemctl', 'stop', 'keepalived'])",
        "cat <<EOF |\nkillall keepalived\nEOF\n  sh",
        "sleep 1 `# it's slow`; killall keepalived",
        "n=keepalived\nkillall ${n:-${other}}",
        "taskset 1 systemd-cat -t check killall keepalived",
        "tcsh -c 'killall keepalived'",
        "#!/usr/bin/nodejs\nexecSync('systemctl stop keepalived')",
        "#!/usr/bin/tclsh\nexec systemctl stop keepalived",
        "((mask = 1 << $bits))\nn=$((1 << n))\nkillall keepalived",
        "#!/usr/bin/perl\nsystem(\"/etc/init.d/keepalived stop\") unless $up;",
    ];
    assert_tracks(&scripts, Unsupported, "Replace it with `exit 1`");
}

#[test]
fn other_uses_of_keepalived_and_ipvs_are_found() {
    let controls =
        ["systemctl restart keepalived", "killall -HUP keepalived", "/usr/sbin/keepalived -D"];
    assert_tracks(&controls, Unsupported, "starts or signals");
    let queries = [
        "killall -0 keepalived",
        "systemctl is-active keepalived",
        "n=$(ps aux | grep -c [k]eepalived)",
        "[ -f /run/keepalived.pid ]",
    ];
    assert_tracks(&queries, Unsupported, "looks for keepalived");
    let edits = ["I=/sbin/ipvsadm\n$I -C", "ipvsadm-restore </a", "service ipvsadm restart"];
    assert_tracks(&edits, Unsupported, "changes IPVS");
    assert_tracks(&["ipvsadm -Ln | grep -q :80"], Changed, "lists the IPVS table");
}

#[test]
fn comments_messages_and_namesakes_raise_no_alarm() {
    let scripts = [
        "# systemctl stop keepalived\npidof nginx # || killall keepalived",
        "echo \"now; systemctl stop keepalived\" >>/var/log/keepalived.log",
        "logger -t keepalived 'kill keepalived\nipvsadm -C'",
        "sudo logger systemctl stop keepalived",
        "log() { echo \"$@\"; }\noff() { service $1 stop; }\nlog keepalived stop\noff nginx",
        "mail -s down ops <<EOF\nsystemctl stop keepalived\nipvsadm -C\nEOF",
        "case $1 in\n ipvsadm|keepalived) exit ;;\nesac",
        "kill $(cat /run/keepalived/nginx.pid); pkill -f /etc/keepalived/tail.sh",
        "kill $(cat /run/keepalived-job.pid); echo $$ >/run/keepalived-job.pid",
        "ps ax | grep nginx | grep -v keepalived | xargs kill",
        "systemctl restart keepalived-exporter; grep keepalived /var/log/messages",
        "/opt/check again",
        "#!/usr/bin/python3\n\"\"\"\nRun 'killall keepalived'\n\"\"\"\n# 'killall keepalived'\n\
         log.info('killall keepalived')\nname = 'keepalived'",
    ];
    assert_tracks(&scripts, Carried, "");
}

#[test]
fn tag_or_user_named_keepalived_raises_no_alarm() {
    let scripts =
        ["echo up | systemd-cat -t keepalived", "su - keepalived", "setpriv --reuid keepalived"];
    assert_tracks(&scripts, Carried, "");
}

#[test]
fn report_names_the_line_and_a_replacement_that_imports() {
    let script = "#!/bin/sh\nif ! pidof a; then  killall \"$1\" # bye\nfi";
    let import = on_director(&tracking("script \"bash /opt/check keepalived\""), script);
    assert_outcome(&import, "script", Unsupported, "`killall \"$1\"` in /opt/check:2 stops");
    assert_eq!(import.report.summary.ignored, 0);

    let import = from_keepalived(&instance("A", 1, "notify_fault \"systemctl stop keepalived\""));
    let note = &import.report.unsupported().next().unwrap().note;
    let [_, _, _, command, _, definition, _, track, _] = note.split('`').collect::<Vec<_>>()[..]
    else {
        panic!("{note}")
    };
    let lines = format!("notify_fault \"{command}\"\n{track}");
    let import = from_keepalived(&format!("{definition}\n{}", instance("A", 1, &lines)));
    assert!(import.report.is_complete());
    assert_has(&import, "command = \"/usr/bin/test '!' -e /run/vip-off\"");

    let import =
        from_keepalived(&instance("A", 1, "track_process {\nk\n}").replace(
            "vrrp_instance",
            "vrrp_track_process k {\nprocess keepalived\n}\nvrrp_instance",
        ));
    assert_outcome(&import, "process", Unsupported, "will not be running");
}

#[test]
fn scripts_that_keepalived_disables_are_refused_on_the_director() {
    for (lines, note) in [
        ("script \"not-installed -0 a\"", "not-installed is missing"),
        ("script /opt/lib.sh", "not executable"),
        ("script /opt/check\nuser gone", "gone is not in /etc/passwd"),
        ("script /opt/check\nuser web gone", "gone is not in /etc/group"),
        ("script /opt/check\nuser minus", "minus is not in /etc/passwd"),
        ("script /opt/check\nuser web minus", "minus is not in /etc/group"),
        ("script /opt/check\nuser web root", "root's group"),
    ] {
        assert_outcome(&on_director(&tracking(lines), ""), "script", Unsupported, note);
    }
    assert!(on_director(&tracking("script \"killall -0 a\""), "").report.is_complete());
    let elsewhere = from_keepalived(&tracking("script /opt/check"));
    assert!(elsewhere.report.is_complete());
    assert!(elsewhere.report.notes.iter().any(|note| note.contains("not examined")));
}

#[test]
fn scripts_keep_their_user_group_and_arguments() {
    let conf = "global_defs {\nscript_user web adm\n}\n".to_owned()
        + &instance("in:1", 1, "notify \"/opt/check x\"\nnotify_stop /opt/check root root");
    let import = on_director(&conf, "");
    assert_has(&import, "user = \"root\"\nlike_keepalived = true\non_stop = \"/opt/check\"");
    assert_has(
        &import,
        "user = \"web\"\ngroup = \"adm\"\nlike_keepalived = true\n\
         on_change = '/opt/check x INSTANCE in:1 \"$3\" \"$4\"'",
    );
}

#[test]
fn umask_applies_to_every_script() {
    for mask in ["022", "18", "0x12", "IWGRP | IWOTH"] {
        let conf = format!("global_defs {{\numask {mask}\n}}\n{}", tracking("script /opt/check"));
        assert_has(&on_director(&conf, ""), "command = \"umask 022; /opt/check\"");
    }
}

proptest! {
    #[test]
    fn any_script_is_read_to_its_end(
        script in "([ \n\\\\$`'\"(){}<>|&;#=é]|\\$\\(|<<a|a|eval|sh -c |\\$a|function |/opt/check){0,60}"
    ) {
        on_director(&tracking("script /opt/check"), &script);
    }
}
