//! Tests of the pages and completions generated from the real command line and documents.

use super::*;
use std::process::Command as Program;

fn stamp() -> Stamp {
    Stamp { date: "2026-01-02".to_owned(), version: "1.2.3".to_owned() }
}

fn pages() -> Vec<(String, String)> {
    manual(&workspace_root(), &stamp()).unwrap()
}

fn page(name: &str) -> String {
    pages().into_iter().find(|(file, _)| file == name).unwrap_or_else(|| panic!("no page {name}")).1
}

/// Strips font changes and escapes from a page.
fn plain(page: &str) -> String {
    page.replace("\\fB", "")
        .replace("\\fI", "")
        .replace("\\fR", "")
        .replace("\\-", "-")
        .replace("\\(ha", "^")
        .replace("\\e", "\\")
        .replace("\\[u2026]", "…")
}

/// Parses the command names out of `lvs-agent help`.
fn listed(help: &str) -> Vec<String> {
    let (_, commands) = help.split_once("\nUsage:").expect("there is a usage line");
    let (commands, _) = commands.split_once("\nGlobal options:").expect("there are options");
    let name = |line: &str| {
        line.strip_prefix("  ")
            .filter(|rest| !rest.starts_with(' '))
            .and_then(|rest| rest.split(' ').next().map(str::to_owned))
    };
    commands.lines().filter_map(name).filter(|name| name != "help").collect()
}

#[test]
fn visible_commands_have_pages_and_completions() {
    let help = lvs_cli::Args::command().render_help().to_string();
    let commands = listed(&help);
    assert!(commands.contains(&"ca".to_owned()) && commands.len() > 10, "{commands:?}");
    let mut expected: Vec<String> =
        commands.iter().map(|name| format!("lvs-agent-{name}.8")).collect();
    expected.extend(["lvs-agent.8", "agent.toml.5", "cluster.toml.5"].map(str::to_owned));
    let mut found: Vec<String> = pages().into_iter().map(|(file, _)| file).collect();
    expected.sort();
    found.sort();
    assert_eq!(found, expected);

    let overview = plain(&page("lvs-agent.8"));
    let completions = completions::files(&lvs_cli::Args::command()).unwrap();
    let files: Vec<&str> = completions.iter().map(|(file, _)| file.as_str()).collect();
    assert_eq!(files, ["lvs-agent.bash", "_lvs-agent", "lvs-agent.fish"]);
    for name in &commands {
        assert!(overview.contains(&format!(".TP\n{name}\n")), "{name} is not among the commands");
        let see_also = overview.split(".SH \"SEE ALSO\"").nth(1).expect("there is one");
        assert!(see_also.contains(&format!("lvs-agent-{name}(8)")), "{name} is not in SEE ALSO");
        for (file, text) in &completions {
            let offered = match file.as_str() {
                "lvs-agent.bash" => format!("lvs__agent,{name})"),
                "_lvs-agent" => format!("'{name}:"),
                _ => format!("-a \"{name}\""),
            };
            assert!(text.contains(&offered), "{file} does not offer {name}");
        }
    }
    for (file, text) in pages().into_iter().chain(completions) {
        assert!(
            !text.contains("script-runner") && !text.contains("script\\-runner"),
            "{file} shows a hidden command"
        );
    }
}

/// Returns bash's completions for these words.
fn bash_offers(file: &Path, words: &[&str]) -> Vec<String> {
    let script = "source \"$1\"; shift; COMP_WORDS=(\"$@\"); COMP_CWORD=$(($# - 1)); \
         function=$(complete -p lvs-agent); function=${function##*-F }; function=${function%% *}; \
         \"$function\" lvs-agent \"${@: -1}\" \"${@: -2:1}\"; echo \"${COMPREPLY[@]}\"";
    let output =
        Program::new("bash").args(["-c", script, "bash"]).arg(file).args(words).output().unwrap();
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap().split_whitespace().map(str::to_owned).collect()
}

#[test]
fn bash_completes_commands_and_options() {
    let dir = TempDir::new("bash");
    write(&dir.0, &completions::files(&lvs_cli::Args::command()).unwrap()).unwrap();
    let file = dir.0.join("lvs-agent.bash");
    assert_eq!(bash_offers(&file, &["lvs-agent", "st"]), ["status", "stats"]);
    assert_eq!(bash_offers(&file, &["lvs-agent", "node", "r"]), ["remove", "rename-roles"]);
    assert_eq!(bash_offers(&file, &["lvs-agent", "run", "--log-format", ""]), ["text", "json"]);
    let mut root = lvs_cli::Args::command();
    root.build();
    let members = visible(&root).flat_map(visible);
    for command in visible(&root).chain(members) {
        let words: Vec<&str> = command.get_bin_name().unwrap().split(' ').chain(["--"]).collect();
        let mut expected: Vec<String> = command
            .get_arguments()
            .filter_map(clap::Arg::get_long_and_visible_aliases)
            .flatten()
            .map(|long| format!("--{long}"))
            .collect();
        let mut offered: Vec<String> = bash_offers(&file, &words);
        expected.sort();
        offered.sort();
        assert_eq!(offered, expected, "{words:?}");
    }
}

#[test]
fn subcommands_appear_in_their_parents_page() {
    let mut root = lvs_cli::Args::command();
    root.build();
    let groups: Vec<&Command> =
        visible(&root).filter(|command| command.has_subcommands()).collect();
    assert!(groups.len() >= 5);
    for group in groups {
        let text = plain(&page(&format!("lvs-agent-{}.8", group.get_name())));
        for command in visible(group) {
            let heading = format!(".SS \"{}\"\n", command.get_bin_name().unwrap());
            let part =
                text.split(&heading).nth(1).unwrap_or_else(|| panic!("no {heading} in\n{text}"));
            let part = part.split("\n.S").next().unwrap();
            assert!(part.contains("For example:") && part.contains(".EX"), "{heading}{part}");
            let own = command.get_arguments().filter(|argument| !argument.is_global_set());
            for long in
                own.filter_map(|argument| argument.get_long()).filter(|long| *long != "help")
            {
                assert!(part.contains(&format!("--{long}")), "{heading} lacks --{long}:\n{part}");
            }
        }
    }
}

#[test]
fn overview_has_files_exit_codes_and_environment() {
    let overview = plain(&page("lvs-agent.8"));
    for expected in [
        ".SH \"EXIT STATUS\"\n.TP\n0\nsuccess\n",
        ".TP\n10\nplan --exit-code: there are changes\n",
        ".SH FILES\n.TP\n/etc/lvs-agent/agent.toml\nthis node\\(aqs configuration\n",
        ".TP\nLVS_AGENT_CONFIG\nUsed for --config if that is not given.\n",
        ".TP\nLVS_AGENT_TOKEN\nUsed for --token of lvs-agent-join(8) if that is",
        ".TH LVS-AGENT 8 \"2026-01-02\" \"lvs-agent 1.2.3\" \"System Administration\"\n",
    ] {
        assert!(overview.contains(expected), "{expected}\nis not in\n{overview}");
    }
    assert!(plain(&page("lvs-agent-join.8")).contains("LVS_AGENT_TOKEN environment variable"));
}

fn documents() -> [String; 2] {
    let read = |path| fs::read_to_string(workspace_root().join(path)).unwrap();
    [read("docs/agent-config.md"), read("docs/cluster-file.md") + &read("docs/check-keys.md")]
}

#[test]
fn every_documented_key_is_a_tag() {
    let [agent, cluster] = documents();
    for (part, name, least) in [(agent, "agent.toml.5", 15), (cluster, "cluster.toml.5", 20)] {
        let text = page(name);
        let tags: Vec<&str> =
            text.split(".TP\n").skip(1).filter_map(|rest| rest.lines().next()).collect();
        let mut keys = 0;
        for row in part.lines().filter(|line| line.starts_with("| `")) {
            let cell = row.split('|').nth(1).expect("a row has cells");
            let names: Vec<&str> = cell.split('`').skip(1).step_by(2).collect();
            keys += names.len();
            let whole =
                |tag: &&&str| names.iter().all(|name| tag.contains(&format!("\\fB{name}\\fR")));
            assert!(tags.iter().any(|tag| whole(&tag)), "{name} has no tag for {cell}");
        }
        assert!(keys >= least, "found {keys} keys for {name}");
    }
}

#[test]
fn every_documented_sentence_is_in_its_page() {
    let words = |text: &str| {
        let bare: String = text.chars().filter(|letter| letter.is_alphanumeric()).collect();
        bare.to_lowercase()
    };
    let [agent, cluster] = documents();
    for (part, name) in [(agent, "agent.toml.5"), (cluster, "cluster.toml.5")] {
        let lines: Vec<String> = page(name)
            .replace("\\(aq", "'")
            .lines()
            .filter(|line| !line.starts_with('.'))
            .map(plain)
            .collect();
        let text = words(&lines.join(" "));
        for row in part.lines().filter(|line| line.starts_with("| `") && !line.contains("](")) {
            let what =
                row.trim_end_matches([' ', '|']).rsplit(" | ").next().expect("split has one");
            assert!(text.contains(&words(what)), "{name} lacks: {what}");
        }
        let prose = part
            .lines()
            .filter(|line| !line.contains("](") && !line.starts_with(['#', '|', '`', '<']));
        for line in prose.map(words).filter(|line| line.len() > 20) {
            assert!(text.contains(&line), "{name} lacks: {line}");
        }
    }
}

/// A temporary directory, removed on drop.
struct TempDir(PathBuf);

impl TempDir {
    fn new(name: &str) -> Self {
        Self(std::env::temp_dir().join(format!("lvs-pages-{name}-{}", std::process::id())))
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[test]
fn pages_lint_cleanly_and_fit_80_columns() {
    let dir = TempDir::new("lint");
    write(&dir.0, &pages()).unwrap();
    let groff: (&str, &[&str]) = ("groff", &["-ww", "-man", "-Tutf8", "-rLL=78n", "-P-cbou"]);
    for (program, options) in [groff, ("mandoc", &["-Tlint"])] {
        for (file, _) in pages() {
            let output = match Program::new(program).args(options).arg(dir.0.join(&file)).output() {
                Ok(output) => output,
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                    eprintln!("skipped: {program} is not installed");
                    break;
                }
                Err(error) => panic!("{program}: {error}"),
            };
            let text = String::from_utf8(output.stdout).unwrap();
            let stderr = String::from_utf8(output.stderr).unwrap();
            if program == "mandoc" {
                assert_eq!(format!("{text}{stderr}"), "", "{file}");
                continue;
            }
            assert!(stderr.is_empty() && output.status.success(), "{file}: {stderr}");
            assert!(text.lines().count() > 20, "{file}: {text}");
            let long: Vec<&str> = text.lines().filter(|line| line.chars().count() > 80).collect();
            assert!(long.is_empty(), "{file}: {long:?}");
            assert!(!text.contains('\u{2010}'), "{file}: a word is cut:\n{text}");
        }
    }
}

#[test]
fn date_comes_from_changelog_or_source_date_epoch() {
    let changelog =
        "# Changelog\n\n## Unreleased\n\n## [1.2.3] - 2026-03-04\n- x\n\n## 1.2 - 2025-01-01\n";
    assert_eq!(date(None, changelog, "1.2.3").unwrap(), "2026-03-04");
    assert_eq!(date(None, changelog, "1.2").unwrap(), "2025-01-01");
    assert_eq!(date(None, changelog, "1.3.0").unwrap(), "");
    assert_eq!(date(Some("86400"), changelog, "1.2.3").unwrap(), "1970-01-02");
    assert!(
        date(Some("today"), changelog, "1.2.3")
            .unwrap_err()
            .to_string()
            .contains("not a Unix time: `today`")
    );
}

#[test]
fn directory_with_other_files_is_refused() {
    let dir = TempDir::new("others");
    let files = |names: &[&str]| {
        names.iter().map(|name| ((*name).to_owned(), "text".to_owned())).collect::<Vec<_>>()
    };
    write(&dir.0, &files(&["a.8", "b.8"])).unwrap();
    write(&dir.0, &files(&["a.8", "b.8"])).unwrap();
    let error = write(&dir.0, &files(&["a.8", "c.8"])).unwrap_err().to_string();
    assert!(error.contains("b.8: remove it"), "{error}");
    assert!(!dir.0.join("c.8").exists());
}

#[test]
fn page_refers_to_the_pages_it_mentions() {
    let commands = ["node", "plan", "no"].map(str::to_owned);
    let found = references(
        "see `lvs-agent node list` and the cluster file; not lvs-agent planned",
        &commands,
    );
    assert_eq!(found, [(8, "lvs-agent-node".to_owned()), (5, "cluster.toml".to_owned())]);
}
