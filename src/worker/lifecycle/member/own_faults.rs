//! Posts the faults of the guard, and of the tasks that report on their own channels.

use super::Member;
use lvs_director::without_subject;
use lvs_model::{Code, Fault, Subject};
use lvs_status::{RETRIES, kernel_fault};
use lvs_vip::guard::GuardProblem;

pub(super) fn post(member: &Member) {
    let board = &member.machine.conditions;
    let mut guard_problems = member.guard_problems.borrow().clone();
    for problem in &mut guard_problems {
        if let GuardProblem::PeerClock { node, name, .. } = problem {
            *name = Some(member.raft().directory().label(*node));
        }
    }
    board.set("guard", guard_problems);
    let renewal_errors = member.renewal_errors.borrow().clone();
    board.set("renewal", renewal_errors.into_iter().map(renewal_failed));
    board.set("moves", failed_hooks(member));
    let view = member.view();
    let report = member.report.borrow();
    board.set("reconcile", kernel_fault(&member.config.node, &report, &view));
    board.set("local clients", report.own_calls_problem.clone());
    board.set("return path", report.return_limit.clone());
}

fn renewal_failed(error: String) -> Fault {
    Fault::warning(Code::CertificateRenewalFailed, Subject::ThisNode, error, RETRIES)
}

fn failed_hooks(member: &Member) -> Vec<Fault> {
    let fault = |table: &str, error: &str| {
        let fix = "see [[notify]], [[hook]], [[track]] and [[resource]] in agent.toml of this node";
        Fault::warning(Code::NotificationFailed, Subject::ThisNode, format!("{table} {error}"), fix)
    };
    let mut errors = member.hook_errors.borrow().clone();
    for table in without_subject(&member.loaded(), &member.state().rules) {
        errors.insert(table, "matches nothing in the cluster file".to_owned());
    }
    errors.iter().map(|(table, error)| fault(table, error)).collect()
}
