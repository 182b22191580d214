//! Finds files of one crate, or its top-level modules, that import each other in a circle.
//!
//! An import is a path that starts with `crate`, `super`, `self` or a child module. Re-exporting a
//! name is not an import; using it counts as an import of the file that defines it. From outside a
//! module, it also counts as an import of the file that re-exports it. Test code is ignored.

use crate::source::Source;
use std::collections::{BTreeMap, BTreeSet};

/// The crate's folder, followed by the module's path in that crate.
type ModulePath = Vec<String>;

type Graph<'a> = BTreeMap<&'a ModulePath, BTreeSet<&'a ModulePath>>;

#[derive(Default)]
struct Module {
    file: String,
    reexports: BTreeMap<String, ModulePath>,
    imports: Vec<ModulePath>,
}

/// Returns one list per circle, with a line `FILE -> FILES THAT IT IMPORTS` for each of its files.
pub fn find(sources: &[Source]) -> BTreeSet<Vec<String>> {
    find_among(sources, usize::MAX)
}

/// Like [`find`], but each top-level module counts as one file.
pub fn find_between_modules(sources: &[Source]) -> BTreeSet<Vec<String>> {
    find_among(sources, 2)
}

/// Merges the modules whose paths agree in their first `segments`.
fn find_among(sources: &[Source], segments: usize) -> BTreeSet<Vec<String>> {
    let modules: BTreeMap<ModulePath, Module> = sources
        .iter()
        .filter_map(|source| module_path(source).map(|path| (path.clone(), parse(source, &path))))
        .collect();
    let merged = |path: &ModulePath| {
        modules.get_key_value(&path[..path.len().min(segments)]).map(|(path, _)| path)
    };
    let mut graph = Graph::new();
    for (importer, module) in &modules {
        let Some(path) = merged(importer) else { continue };
        let targets =
            module.imports.iter().flat_map(|import| resolve(&modules, importer, import, 0));
        graph
            .entry(path)
            .or_default()
            .extend(targets.filter_map(merged).filter(|target| *target != path));
    }
    let closure: Graph<'_> = graph.keys().map(|path| (*path, reachable(&graph, path))).collect();
    let describe = |path: &ModulePath| {
        let circle: BTreeSet<_> =
            closure[path].iter().copied().filter(|other| closure[other].contains(path)).collect();
        let line = |member: &&ModulePath| {
            let targets = graph[member].intersection(&circle).map(|target| &*modules[*target].file);
            format!("{} -> {}", modules[*member].file, targets.collect::<Vec<_>>().join(", "))
        };
        circle.iter().map(line).collect()
    };
    graph.keys().copied().filter(|path| closure[path].contains(path)).map(describe).collect()
}

fn reachable<'a>(graph: &Graph<'a>, from: &ModulePath) -> BTreeSet<&'a ModulePath> {
    let mut reached = BTreeSet::new();
    let mut pending: Vec<&ModulePath> = graph[from].iter().copied().collect();
    while let Some(path) = pending.pop() {
        if reached.insert(path) {
            pending.extend(&graph[path]);
        }
    }
    reached
}

/// Returns `None` for tests and for files outside the library crates.
fn module_path(source: &Source) -> Option<ModulePath> {
    let path = source.path.strip_suffix(".rs").filter(|_| !source.is_test_file())?;
    let (folder, file) = match path.strip_prefix("cluster-tests/src/") {
        Some(file) => ("cluster-tests", file),
        None => path.strip_prefix("src/")?.split_once('/')?,
    };
    let segments = file.split('/').filter(|segment| *segment != "lib");
    Some([folder].into_iter().chain(segments).map(str::to_owned).collect())
}

/// Lists the modules that `importer` depends on for `import`: the one that defines it, and those
/// that re-export it on the way. A module's own files may use its re-exports freely.
fn resolve<'a>(
    modules: &'a BTreeMap<ModulePath, Module>,
    importer: &ModulePath,
    import: &ModulePath,
    depth: usize,
) -> Vec<&'a ModulePath> {
    let mut prefixes = (1..=import.len()).rev().map(|length| &import[..length]);
    let Some((path, module)) = prefixes.find_map(|prefix| modules.get_key_value(prefix)) else {
        return Vec::new();
    };
    let origin = import.get(path.len()).and_then(|name| module.reexports.get(name));
    let mut found = match origin {
        Some(origin) if depth < 8 => resolve(modules, importer, origin, depth + 1),
        Some(_) | None => Vec::new(),
    };
    if found.is_empty() || !importer.starts_with(path) {
        found.push(path);
    }
    found
}

fn parse(source: &Source, path: &ModulePath) -> Module {
    let code = source.production_code();
    let declarations = code.lines().filter_map(|line| line.strip_suffix(';')?.split_once("mod "));
    let children: BTreeSet<&str> = declarations.map(|(_, name)| name).collect();
    let mut module = Module { file: source.path.clone(), ..Module::default() };
    let mut rest = code.as_str();
    let mut body = String::new();
    while let Some(start) = find_use(rest) {
        let (before, statement) = rest.split_at(start);
        let end = statement.find(';').unwrap_or(statement.len());
        body.push_str(before);
        let is_public =
            before.rsplit('\n').next().is_some_and(|line| line.trim_start().starts_with("pub"));
        for (segments, name) in flatten(&statement["use ".len()..end]) {
            let Some(target) = absolute(path, &children, &segments) else { continue };
            if is_public {
                module.reexports.extend(name.map(|name| (name, target)));
            } else {
                module.imports.push(target);
            }
        }
        rest = &statement[end..];
    }
    body.push_str(rest);
    module.imports.extend(
        inline_paths(&body).iter().filter_map(|segments| absolute(path, &children, segments)),
    );
    module
}

/// Returns the offset of the next `use` statement.
fn find_use(text: &str) -> Option<usize> {
    text.match_indices("use ").map(|(start, _)| start).find(|start| {
        let prefix = text[..*start].rsplit('\n').next().unwrap_or("").trim();
        prefix.is_empty()
            || prefix == "pub"
            || (prefix.starts_with("pub(") && prefix.ends_with(')'))
    })
}

/// Expands a `use` tree into its paths, each with the name that it binds (`None` for `*`).
fn flatten(tree: &str) -> Vec<(Vec<String>, Option<String>)> {
    let split = |path: &str| -> Vec<String> {
        path.split("::")
            .map(str::trim)
            .filter(|segment| !segment.is_empty())
            .map(str::to_owned)
            .collect()
    };
    let Some((prefix, group)) = tree.split_once('{') else {
        let (path, alias) = tree
            .split_once(" as ")
            .map_or((tree, None), |(path, alias)| (path, Some(alias.trim())));
        let mut segments = split(path);
        let last = segments.last().cloned().unwrap_or_default();
        segments.pop_if(|last| last == "*" || last == "self");
        return vec![(
            segments,
            Some(alias.map_or(last, str::to_owned)).filter(|name| name != "*"),
        )];
    };
    let group = group.trim_end().strip_suffix('}').unwrap_or(group);
    let mut depth = 0;
    let branches = group.split(|character| {
        depth += i32::from(character == '{') - i32::from(character == '}');
        character == ',' && depth == 0
    });
    let paths = branches.filter(|branch| !branch.trim().is_empty()).flat_map(flatten);
    paths.map(|(segments, name)| ([split(prefix), segments].concat(), name)).collect()
}

/// Lists the paths in expressions and types that start with `crate::`, `super::` or `self::`.
fn inline_paths(code: &str) -> Vec<Vec<String>> {
    let paths =
        code.split(|character: char| !character.is_alphanumeric() && !"_:$".contains(character));
    paths
        .filter(|path| ["crate::", "super::", "self::"].iter().any(|start| path.starts_with(start)))
        .map(|path| {
            path.split("::").filter(|segment| !segment.is_empty()).map(str::to_owned).collect()
        })
        .collect()
}

/// Resolves `path` as written in `module`. Returns `None` for other crates.
fn absolute(module: &ModulePath, children: &BTreeSet<&str>, path: &[String]) -> Option<ModulePath> {
    match path.first()?.as_str() {
        "crate" => Some([&module[..1], &path[1..]].concat()),
        "self" => Some([module, &path[1..]].concat()),
        "super" => {
            let levels = path.iter().take_while(|segment| *segment == "super").count();
            Some([&module[..module.len().checked_sub(levels)?], &path[levels..]].concat())
        }
        first => children.contains(first).then(|| [module, path].concat()),
    }
}

#[test]
fn circles_are_found_through_groups_reexports_and_inline_paths() {
    let circles = |c: &str| {
        let sources = [
            Source::new("src/a/lib.rs", "//! a\nmod b;\nmod c;\npub use c::Name;\n"),
            Source::new("src/a/b.rs", "use super::{\n    Name,\n    x::{Y, Z},\n};\nfn f() {}\n"),
            Source::new("src/a/c.rs", c),
        ];
        find(&sources).into_iter().collect::<Vec<_>>()
    };
    assert!(
        circles(
            "use other::b;\n// see super::b\n#[cfg(test)]\nmod tests {\n    use crate::b::B;\n}\n"
        )
        .is_empty()
    );
    for c in ["fn f() { super::b::g() }", "#[cfg(test)]\nmod tests;\nuse crate::b::B;"] {
        assert_eq!(circles(c), [["src/a/b.rs -> src/a/c.rs", "src/a/c.rs -> src/a/b.rs"]], "{c}");
    }
}

#[test]
fn reexport_forms_a_circle_only_with_files_outside_its_module() {
    let circles = |user: &str| {
        find(&[
            Source::new("src/a/b.rs", "mod low;\nuse crate::c::C;\npub use low::Low;\n"),
            Source::new("src/a/b/low.rs", "pub struct Low;\n"),
            Source::new("src/a/c.rs", "pub use crate::b::user::C;\n"),
            Source::new("src/a/b/user.rs", "pub struct C;\n"),
            Source::new(user, "use crate::b::Low;\n"),
        ])
    };
    assert_eq!(circles("src/a/c.rs").len(), 1);
    assert!(circles("src/a/b/user.rs").is_empty());
}

#[test]
fn parent_and_child_form_a_circle_in_cluster_tests_too() {
    let sources = [
        Source::new("cluster-tests/src/t.rs", "mod u;\nuse u::V;\nstruct T;\n"),
        Source::new("cluster-tests/src/t/u.rs", "use super::T;\n"),
    ];
    assert_eq!(find(&sources).len(), 1);
}

#[test]
fn modules_form_a_circle_through_different_files() {
    let sources = [
        Source::new("src/a/b.rs", "mod low;\nuse crate::c::C;\n"),
        Source::new("src/a/b/low.rs", "pub struct Low;\n"),
        Source::new("src/a/c.rs", "use crate::b::low::Low;\n"),
    ];
    assert!(find(&sources).is_empty());
    assert_eq!(find_between_modules(&sources).len(), 1);
}
