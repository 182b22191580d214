//! The fuzz target for the shell lexer, which reads root's command lines and imported scripts.

use super::{Outcome, Target};
use lvs_base::shell::testing::check_invariants;

const SEEDS: [&str; 4] = [
    "if ! pidof nginx >/dev/null 2>&1; then sudo -u root sh -c 'kill \"$1\"' sh $$; fi # stop",
    "a=(b 'c'); echo \"${a[@]:-$(cat \"$(dirname $0)/x\")}\" `id \\`b\\`` $((1 << (2))) &>| log",
    "ipvsadm -R <<-'END' &&\n\t-A -t $VIP:80 -s rr\n\tEND\nb \\\n  <<<c\r\nd=$(cat <<E\nit's\nE)",
    "case $1 in\n(start|go) f() { a | b & } ;;\n*) echo \"\\$\\a\" \\é ;;\nesac",
];

pub fn targets() -> Vec<Target> {
    let mut target = Target::new("shell-lexer", SEEDS.map(Vec::from).into(), 64 << 10, |bytes| {
        // The importers read scripts in the same way.
        check_invariants(&String::from_utf8_lossy(bytes));
        Outcome::Accepted
    });
    // Each input is read in two syntaxes and three quotings, and again for each level of nesting.
    target.time_factor = 10;
    vec![target]
}
