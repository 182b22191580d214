//! Gathers a member's inputs for `status`.

use super::Member;
use crate::{
    fan_out_task::interface_problems,
    status::{
        self, StatusInput,
        conditions::{self, node::LocalProblem, start_times},
    },
};
use lvs_api::Status;
use lvs_base::clock::{BootClock, Clock, unix_ms};
use lvs_model::{Condition, ServiceName};
use std::sync::{Arc, PoisonError};

impl Member {
    /// The full status, optionally limited to one service.
    pub fn status(&self, service: Option<&ServiceName>) -> Status {
        self.build_status(service, status::status)
    }

    /// The conditions of [`Self::status`], at a fraction of its cost.
    pub fn conditions(&self) -> Vec<Condition> {
        self.build_status(None, status::summary).conditions
    }

    /// The notes that `plan` and `apply` repeat.
    pub fn notes(&self) -> Vec<String> {
        let (notes, now) = (
            conditions::notes(&self.state(), &self.raft_view.borrow()),
            unix_ms(BootClock.unix_now()),
        );
        notes.iter().map(|note| Condition::new(note, &self.config.node, now).to_string()).collect()
    }

    /// Calls the closure with the inputs from which a status is built.
    pub fn with_status_input<T>(
        &self,
        service: Option<&ServiceName>,
        with_status_input: impl FnOnce(&StatusInput<'_>) -> T,
    ) -> T {
        // Cloned, because a borrow would block the tasks that send new values.
        let (state, view, own) = (self.state(), self.view(), self.observations.borrow().clone());
        let (raft, report) = (self.raft_view.borrow().clone(), self.report());
        let start_times = self.start_times.lock().unwrap_or_else(PoisonError::into_inner).clone();
        with_status_input(&StatusInput {
            me: &self.config.node,
            state: &state,
            view: &view,
            raft: &raft,
            report: &report,
            own: &own,
            voters_why: &self.raft().voter_reasons(),
            configured: &self.config.roles,
            interfaces: &interface_problems(&state, &self.config),
            posted: &self.machine.conditions.all(),
            start_times: &start_times,
            unix_now: BootClock.unix_now(),
            service,
        })
    }

    /// Builds a status, and keeps the start times of its conditions for the next one.
    fn build_status(
        &self,
        service: Option<&ServiceName>,
        build: fn(&StatusInput<'_>) -> Status,
    ) -> Status {
        self.post_own_problems();
        let status = self.with_status_input(service, build);
        *self.start_times.lock().unwrap_or_else(PoisonError::into_inner) =
            Arc::new(start_times(&status.conditions));
        status
    }

    /// Posts the problems of the guard, and of the tasks that report on their own channels.
    fn post_own_problems(&self) {
        let board = &self.machine.conditions;
        board.set("guard", self.guard_problems.borrow().iter().cloned());
        board.set(
            "renewal",
            self.renewal_errors.borrow().iter().cloned().map(LocalProblem::RenewalFailed),
        );
        let moves = self.hook_errors.borrow().clone();
        let moves =
            moves.into_iter().map(|(receiver, error)| LocalProblem::HookFailed { receiver, error });
        board.set("moves", moves);
        board.set("reconcile", self.with_status_input(None, conditions::node::kernel_problem));
        board.set("local clients", self.report.borrow().local_clients.clone());
        board.set("return path", self.report.borrow().return_limit.clone());
    }
}
