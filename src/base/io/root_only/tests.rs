//! Tests on real files. They need root, which owns the files and gives some away.

use super::*;
use crate::io::scratch::Scratch;
use rustix::fs::{XattrFlags, setxattr};
use std::{
    assert_matches,
    os::unix::fs::{PermissionsExt, chown, lchown, symlink},
};

const OTHER: u32 = 54_321;

/// A directory with the programs `ok` and `bin/tool` of root, `bad` and `user/tool` of another
/// user, and the sticky directory `shared`. `@` stands for its path.
struct Tree(Scratch);

impl Tree {
    fn new() -> Self {
        let tree = Self(Scratch::new());
        tree.mode("", 0o755);
        for (name, mode) in [("bin", 0o755), ("user", 0o755), ("shared", 0o1777)] {
            fs::create_dir(tree.path(name)).unwrap();
            tree.mode(name, mode);
        }
        for name in ["ok", "bad", "bin/tool", "user/tool", "user/own", "shared/ok"] {
            tree.write(name, "#!/bin/sh");
        }
        for name in ["bad", "user"] {
            chown(tree.path(name), Some(OTHER), None).unwrap();
        }
        tree
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn text(&self, text: &str) -> String {
        text.replace('@', self.0.path().to_str().unwrap())
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), self.text(text)).unwrap();
        self.mode(name, 0o755);
    }

    fn mode(&self, name: &str, mode: u32) {
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(mode)).unwrap();
    }

    fn check(&self, name: &str) -> Result<(), Exposure> {
        Writers::Root.check_pattern(&self.path(name))
    }

    fn run(&self, line: &str) -> Result<(), Exposure> {
        let search_path = self.text("@/user:@/bin:/usr/bin:/bin");
        programs::check(Writers::SystemGroups, &self.text(line), &search_path)
    }

    fn owned(&self, name: &str) -> Result<(), Exposure> {
        Err(Exposure::Owner { path: self.path(name), uid: OTHER })
    }
}

#[test]
#[ignore = "needs root"]
fn every_directory_and_link_on_the_way_counts() {
    let tree = Tree::new();
    let links = [("to-ok", "./bin/../ok"), ("to-bad", "bad"), ("user/back", "../ok")];
    for (name, target) in links.into_iter().chain([("via", "user/back"), ("loop", "loop")]) {
        symlink(target, tree.path(name)).unwrap();
    }
    for name in ["ok", "to-ok", "missing", "missing/too", "shared/ok", "bin/*", "shared/../ok"] {
        assert_eq!(tree.check(name), Ok(()), "{name}");
    }
    for name in ["bad", "to-bad", "b?d"] {
        assert_eq!(tree.check(name), tree.owned("bad"), "{name}");
    }
    for name in ["user/tool", "user/missing", "via", "user/../ok", "user/*.conf", "u*/tool"] {
        assert_eq!(tree.check(name), tree.owned("user"), "{name}");
    }
    assert_matches!(tree.check("loop"), Err(Exposure::Unknown { .. }));
    tree.mode("bin", 0o757);
    assert_eq!(tree.check("bin/tool"), Err(Exposure::Writable(tree.path("bin"))));
}

#[test]
#[ignore = "needs root"]
fn sticky_directory_protects_only_roots_own_entries() {
    let tree = Tree::new();
    fs::hard_link(tree.path("ok"), tree.path("shared/hard")).unwrap();
    for name in ["shared/missing", "shared/hard", "shared/*"] {
        assert_eq!(tree.check(name), Err(Exposure::Creatable(tree.path(name))));
    }
    symlink("../ok", tree.path("shared/link")).unwrap();
    assert_eq!(tree.check("shared/link"), Ok(()));
    lchown(tree.path("shared/link"), Some(OTHER), None).unwrap();
    assert_eq!(tree.check("shared/link"), tree.owned("shared/link"));
}

#[test]
#[ignore = "needs root"]
fn only_roots_group_may_write_a_program() {
    let tree = Tree::new();
    let refused = |name| Err(Exposure::Writable(tree.path(name)));
    tree.mode("ok", 0o775);
    assert_eq!((tree.run("@/ok"), tree.check("ok")), (Ok(()), refused("ok")));
    chown(tree.path("ok"), None, Some(OTHER)).unwrap();
    assert_eq!(tree.run("@/ok"), refused("ok"));

    // The owner, one named user, the group, the mask and all others, as the kernel stores them.
    let entries = [(1, 7, u32::MAX), (2, 7, OTHER), (4, 5, u32::MAX), (16, 7, u32::MAX)];
    let mut acl = 2_u32.to_le_bytes().to_vec();
    for (tag, rights, id) in entries.into_iter().chain([(32_u16, 5_u16, u32::MAX)]) {
        acl.extend([&tag.to_le_bytes()[..], &rights.to_le_bytes(), &id.to_le_bytes()].concat());
    }
    let path = tree.path("bin/tool");
    setxattr(&path, "system.posix_acl_access", &acl, XattrFlags::empty()).unwrap();
    assert_eq!(tree.run("@/bin/tool"), refused("bin/tool"));
}

#[test]
fn group_with_a_member_is_not_trusted() {
    let users = "root:x:0:0::/:\nhalt:x:7:0::/:\nann:x:1000:1000::/:\n";
    assert!(has_only_root("root", 0, "root:x:0:root\n", users));
    assert!(has_only_root("staff", 50, "staff:x:50:\n", users));
    assert!(!has_only_root("staff", 50, "staff:x:50:root,ann\n", users));
    assert!(!has_only_root("staff", 50, "staff:x:50:\n", "bob:x:1001:50::/:\n"));
    assert!(!has_only_root("staff", 50, "staff:x:50:\n", "+bob:::50:::\n"));
    assert!(!has_only_root("staff", u32::MAX, "staff:x:4294967295:\n", users));
    assert!(!has_only_root("staff", 51, "staff:x:50:\nother:x:51:\n", users));
}

#[test]
#[ignore = "needs root"]
fn program_is_found_anywhere_in_a_line() {
    let tree = Tree::new();
    tree.write("by-bad", "#!@/bad -x\n");
    tree.write("by-env", "#!/usr/bin/env @/bad\n");
    let lines = r#"@/bad
        '@'/"b"a\d x
        @/ok; @/bad
        @/ok && ! @/bad
        @/ok | (@/bad) &
        if true; then A=1 >/dev/null 2>&1 @/bad; fi
        case $1 in a) true;; *) @/bad;; esac
        echo "a $(echo `@/bad`)"
        /bin/sh @/bad
        bash -eo pipefail -- @/bad
        sh -ec 'true; @/bad'
        . @/bad
        sh < @/bad
        cat @/bad | sh
        python3.11 -E -W ignore @/bad
        ruby -r json @/bad
        find / -exec @/bad {} +
        ${HOOK:-@/bad}
        echo ${x:-$(@/bad)}
        perl -I @/bin @/bad
        awk -f @/bad
        exec env A=1 nice -n 5 timeout -s KILL 5s sh @/bad
        flock -w 1 @/shared/lock @/bad
        flock @/shared/lock -c '@/bad x'
        sudo -u root @/bad
        su -c @/bad
        su - root -c @/bad
        ip netns exec blue @/bad
        eval '@/bad x'
        builtin source @/bad
        PATH=@; builtin export PATH=/bin; bad
        trap @/bad EXIT
        cd @ && ./bad
        d=@; "$d/bad"
        c="sh @/bad"; $c
        PATH=@:$PATH bad
        for f in @/ok @/bad; do "$f"; done
        @/ba$LVS_VIP
        @/by-bad
        @/by-env"#;
    for line in lines.lines() {
        assert_eq!(tree.run(line), tree.owned("bad"), "{line}");
    }
    for line in ["own", "run-parts @/user", "sh @/user/missing"] {
        assert_eq!(tree.run(line), tree.owned("user"), "{line}");
    }
    assert!(tree.run("~ann/tool").is_err());
}

#[test]
#[ignore = "needs root"]
fn text_that_may_be_code_is_checked() {
    let tree = Tree::new();
    let deep = format!("{}@/bad", "echo $(".repeat(32));
    for line in [
        "sh <<E\n@/bad\nE",
        "cat <<E\n$(@/bad)\nE",
        "true &>/dev/null @/bad",
        "true >|/dev/null; @/bad",
        "echo $((@/bad) )",
        "echo $((1 + $(@/bad)))",
        "a=($(@/bad))",
        "true; @/bad)",
        "true \r# ; @/bad",
        "1000>/dev/null @/bad",
        "time -p @/bad",
        "echo `(`; @/bad",
        &deep,
    ] {
        assert_eq!(tree.run(line), tree.owned("bad"), "{line}");
    }
}

#[test]
#[ignore = "needs root"]
fn program_behind_a_continuation_comment_or_document_is_checked() {
    let tree = Tree::new();
    for line in [
        "true && \\\n  @/bad",
        "sudo -u \\\n  root @/bad",
        "sh -c 'true; \\\n  @/bad'",
        "echo `# a comment`; @/bad",
        "cat <<E\nit's\nE\n@/bad",
    ] {
        assert_eq!(tree.run(line), tree.owned("bad"), "{line}");
    }
}

#[test]
#[ignore = "needs root"]
fn wrappers_own_arguments_are_skipped() {
    let tree = Tree::new();
    for line in ["env -C @ ./bad", "env -S 'sh @/bad'", "env PATH=@ bad", "command -p @/bad"] {
        assert_eq!(tree.run(line), tree.owned("bad"), "{line}");
    }
    for line in ["command -v @/bad", "flock @/bad true", "nice echo @/bad", "ssh d2 @/bad"] {
        assert_eq!(tree.run(line), Ok(()), "{line}");
    }
}

#[test]
#[ignore = "needs root"]
fn data_and_other_users_commands_are_not_programs() {
    let tree = Tree::new();
    let lines = r#"tool @/bad
        not-installed
        @/ok "$*" > @/shared/log 2>&1 < @/bad
        test -x @/bad && echo $(date) @/bad ';' @/bad # ; @/bad
        sh @/ok @/bad
        sh -c 'echo "$0"' @/bad
        python3 -m json.tool @/bad
        cat @/bad | perl -ne print
        timeout 5 tool @/bad
        flock @/shared/lock @/ok
        sudo -u ann @/bad
        su -s /bin/sh -c @/bad ann
        runuser -u ann -- @/bad
        setpriv --reuid=ann @/bad
        for f in @/bad; do cat "$f"; done
        n=$(cat @/bad 2>/dev/null); [ "${n:-0}" -eq 0 ]
        bash -c '</dev/tcp/192.0.2.1/80'
        echo 'unclosed "$( ` \"#;
    for line in lines.lines() {
        assert_eq!(tree.run(line), Ok(()), "{line}");
    }
}

#[test]
#[ignore = "needs root"]
fn search_path_loses_exposed_directories() {
    let tree = Tree::new();
    let safe = Writers::SystemGroups.safe_part(&tree.text("@/user:@/shared:@/bin:@/missing"));
    assert_eq!(safe, tree.text("@/bin:@/missing"));
}
