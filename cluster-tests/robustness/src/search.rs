//! Runs seeds and plans, each in a lab of its own, and shrinks those that fail.

use crate::{
    lab::site::OLD_VARIABLE,
    output,
    plan::{
        generate::{generate, generate_noise},
        step::Plan,
    },
    run::report::{COUNT, VIOLATION},
    shrink::shrink,
};
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use std::{
    collections::BTreeMap,
    fs::{self, File},
    hash::{BuildHasher, RandomState},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Mutex,
};

/// Wall-clock seconds for one lab. A plan takes about a minute.
const TIMEOUT: &str = "1800";

#[derive(Args)]
pub struct Options {
    /// Seeds, ranges of seeds such as 1-200, and files with plans [default: a random seed].
    cases: Vec<String>,
    #[arg(long, default_value_t = 1)]
    rounds: usize,
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// The most runs that shrinking one plan may take.
    #[arg(long, default_value_t = 40)]
    shrink: usize,
    /// Give every seed the topology of two nodes.
    #[arg(long)]
    pairs: bool,
    /// Give every seed nothing but noise.
    #[arg(long, conflicts_with_all = ["pairs", "rounds"])]
    noise: bool,
    /// Print the plans without running them.
    #[arg(long)]
    print: bool,
    /// The project's directory.
    #[arg(long)]
    root: PathBuf,
    /// The directory for the results.
    #[arg(long)]
    out: PathBuf,
    /// The commit of the last release.
    #[arg(long)]
    release: String,
}

struct Case {
    name: String,
    plan: String,
}

/// The result of one lab.
#[derive(Default)]
struct Played {
    /// Each starts with the invariant and a colon.
    violations: Vec<String>,
    counts: BTreeMap<String, u64>,
}

/// Returns true if every case has passed.
pub fn run(options: &Options) -> Result<bool> {
    let cases = cases(options)?;
    if options.print {
        cases.iter().for_each(|case| output::line(case.plan.trim_end()));
        return Ok(true);
    }
    let mut needs_old = false;
    for case in &cases {
        needs_old |= !Plan::parse(&case.plan).context(case.name.clone())?.setup.old.is_empty();
    }
    let search = Search::prepare(options, needs_old)?;
    let queue = Mutex::new(cases.iter());
    let totals = Mutex::new(BTreeMap::new());
    let work = || -> Result<usize> {
        let mut failed = 0;
        while let Some(case) = { queue.lock().expect("no holder panics").next() } {
            let played = search.judge(case)?;
            failed += usize::from(!played.violations.is_empty());
            for (name, count) in played.counts {
                *totals.lock().expect("no holder panics").entry(name).or_insert(0) += count;
            }
        }
        Ok(failed)
    };
    let failed: usize = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..options.jobs.max(1)).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .map(|worker| worker.join().expect("no worker panics"))
            .sum::<Result<_>>()
    })?;
    let totals = totals.into_inner().expect("no holder panics");
    let totals: Vec<String> =
        totals.iter().map(|(name, count)| format!("{name}={count}")).collect();
    output::line(format!(
        "{} of {} plans held: {}",
        cases.len() - failed,
        cases.len(),
        totals.join(" ")
    ));
    Ok(failed == 0)
}

fn cases(options: &Options) -> Result<Vec<Case>> {
    let mut cases = Vec::new();
    let random = [(RandomState::new().hash_one(()) % 1_000_000_000).to_string()];
    for word in if options.cases.is_empty() { &random[..] } else { &options.cases } {
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        if let (Ok(first), Ok(last)) = (first.parse::<u64>(), last.parse::<u64>()) {
            ensure!(
                first <= last && last - first < 100_000,
                "{word} is not a range of 1 to 100,000 seeds"
            );
            cases.extend((first..=last).map(|seed| Case {
                name: seed.to_string(),
                plan: if options.noise {
                    generate_noise(seed)
                } else {
                    generate(seed, options.rounds, options.pairs)
                },
            }));
            continue;
        }
        let plan = fs::read_to_string(word)
            .with_context(|| format!("{word} is neither a seed nor a plan"))?;
        let name = Path::new(word).file_stem().unwrap_or_default().to_string_lossy().into_owned();
        cases.push(Case { name: format!("plan-{name}"), plan });
    }
    Ok(cases)
}

struct Search<'a> {
    options: &'a Options,
    /// The binary of the last release.
    old: String,
}

impl<'a> Search<'a> {
    fn prepare(options: &'a Options, needs_old: bool) -> Result<Self> {
        fs::create_dir_all(&options.out)?;
        let mut old = String::new();
        if needs_old {
            let mut released = Command::new(options.root.join("scripts/lib/released"));
            let built = released.arg(&options.release).stderr(Stdio::inherit()).output()?;
            ensure!(built.status.success(), "the release {} cannot be built", options.release);
            old = String::from_utf8_lossy(&built.stdout).trim().into();
        }
        Ok(Self { options, old })
    }

    /// Plays a case, reports it, and shrinks it if it fails.
    fn judge(&self, case: &Case) -> Result<Played> {
        let folder = self.options.out.join(&case.name);
        let played = self.play(&case.plan, &folder)?;
        let Some(first) = played.violations.first() else {
            output::line(format!("ok   {}", case.name));
            return Ok(played);
        };
        let listed: String =
            played.violations.iter().map(|text| format!("\n     {text:.300}")).collect();
        output::line(format!("FAIL {} (see {}){listed}", case.name, folder.display()));
        if self.options.shrink > 0 {
            let invariant = first.split_inclusive(':').next().unwrap_or_default();
            let short = shrink(&case.plan, self.options.shrink, |plan| {
                let tried = self.play(plan, &folder.join("attempt"))?;
                Ok(tried.violations.iter().any(|text| text.starts_with(invariant)))
            })?;
            let file = folder.join(format!("short-{}.plan", case.name));
            fs::write(&file, format!("# {first:.200}\n{short}"))?;
            output::line(format!("{short}replay it with: scripts/robustness {}", file.display()));
        }
        Ok(played)
    }

    fn play(&self, plan: &str, folder: &Path) -> Result<Played> {
        if folder.exists() {
            fs::remove_dir_all(folder)?;
        }
        fs::create_dir_all(folder)?;
        fs::write(folder.join("plan"), plan)?;
        // The guest sees this folder, but not necessarily the build directory.
        let player = folder.join("player");
        let script = folder.join("play.sh");
        let copied = Command::new("cp")
            .arg(format!("/proc/{}/exe", std::process::id()))
            .arg(&player)
            .status()?;
        ensure!(copied.success(), "cannot copy this program to {}", player.display());
        fs::write(&script, "cd \"$LVS_LAB_OUT\" && exec ./player play plan\n")?;
        let log = File::create(folder.join("output"))?;
        let status = Command::new(self.options.root.join("scripts/lab"))
            .args(["run", "--time", "virtual", "--cluster", "none", "--timeout", TIMEOUT])
            .args(["--packages", "nft:nftables,bird:bird2,promtool:prometheus"])
            .arg(&script)
            .env("LVS_LAB_OUT", folder)
            .env(OLD_VARIABLE, &self.old)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .status()?;
        fs::remove_file(player)?;
        fs::remove_file(script)?;
        let text = String::from_utf8_lossy(&fs::read(folder.join("output"))?).into_owned();
        let mut played = Played::default();
        for (kind, rest) in text.lines().filter_map(|line| line.trim_end().split_once(' ')) {
            match (kind, rest.split_once(' ')) {
                (VIOLATION, _) => played.violations.push(rest.into()),
                (COUNT, Some((name, count))) => {
                    played.counts.insert(name.into(), count.parse()?);
                }
                _ => {}
            }
        }
        match status.code() {
            None | Some(130 | 143) => bail!("stopped"),
            Some(0) => {}
            Some(1) if !played.violations.is_empty() => {}
            Some(code) => {
                let last = text.lines().next_back().unwrap_or_default();
                played.violations.push(format!("lab: it ended with status {code}: {last}"));
            }
        }
        Ok(played)
    }
}
