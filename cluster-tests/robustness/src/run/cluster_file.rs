//! What an operator knows about one director's cluster file. Pure.

use crate::plan::{config::Config, topology::Topology};

#[derive(Clone)]
pub struct ClusterFile {
    topology: Topology,
    pub content: Config,
    /// The content before the last change, to which a revert returns.
    pub previous: Option<Config>,
    /// The content that the director has certainly seen in force last, and since which revision.
    loaded: Config,
    pub loaded_at: u64,
    /// The content that it had loaded before that.
    pub loaded_before: Option<Config>,
    /// False if the director may have loaded another one in between.
    knows_way_back: bool,
    /// Other contents that it may take for the loaded one: they were in force during a fault or
    /// without a reload.
    maybe_loaded: Vec<Config>,
    /// False if the file must not change the cluster.
    pub may_be_edited: bool,
    /// True if the director has started with this content.
    pub is_from_start: bool,
    /// True once its data directory has been saved. The cluster has the record of its file.
    pub has_saved_data: bool,
}

impl ClusterFile {
    /// The file from which the cluster was formed.
    pub fn new(topology: Topology, first: &Config) -> Self {
        Self {
            topology,
            content: first.clone(),
            previous: None,
            loaded: first.clone(),
            loaded_at: 1,
            loaded_before: None,
            knows_way_back: false,
            maybe_loaded: Vec::new(),
            may_be_edited: false,
            is_from_start: false,
            has_saved_data: false,
        }
    }

    /// Configurations may differ only in the settings of a group that is off.
    pub fn are_alike(&self, first: &Config, second: &Config) -> bool {
        first.cluster_file(self.topology) == second.cluster_file(self.topology)
    }

    pub fn says(&self, config: &Config) -> bool {
        self.are_alike(&self.content, config)
    }

    /// True if the others may believe that it has this content. They hear of an edit with a delay.
    pub fn may_be_heard_with(&self, config: &Config) -> bool {
        self.says(config) || self.previous.as_ref().is_some_and(|old| self.are_alike(old, config))
    }

    pub fn may_have_loaded(&self, config: &Config) -> bool {
        self.maybe_loaded.iter().chain([&self.loaded]).any(|loaded| self.are_alike(loaded, config))
    }

    pub fn is_certainly_edited(&self) -> bool {
        !self.may_have_loaded(&self.content)
    }

    /// True if the file has returned to what the director had in force before its last one.
    pub fn is_way_back(&self) -> bool {
        self.knows_way_back
            && self.maybe_loaded.is_empty()
            && self.loaded_before.as_ref().is_some_and(|old| self.says(old))
    }

    /// True if the file is not edited, and the director knows that.
    pub fn is_settled(&self) -> bool {
        self.says(&self.loaded) && self.maybe_loaded.is_empty()
    }

    pub fn write(&mut self, content: Config) {
        if !self.says(&content) {
            self.previous = Some(std::mem::replace(&mut self.content, content));
            self.may_be_edited = !self.is_settled();
            self.is_from_start = false;
        }
    }

    /// Records a configuration in force, which the director may have compared with its file.
    pub fn may_see(&mut self, in_force: &Config) {
        if self.says(in_force) && !self.may_have_loaded(in_force) {
            self.maybe_loaded.push(in_force.clone());
        }
    }

    /// Records a configuration in force, which the director has had to compare with its file.
    pub fn see(&mut self, in_force: &Config, revision: u64) {
        if !self.says(in_force) {
            return;
        }
        if !self.says(&self.loaded) {
            self.loaded_before = Some(std::mem::replace(&mut self.loaded, in_force.clone()));
            self.loaded_at = revision;
            self.knows_way_back = true;
        }
        if self.maybe_loaded.iter().any(|other| !self.says(other)) {
            self.knows_way_back = false;
        }
        self.maybe_loaded.clear();
        self.may_be_edited = false;
    }
}
