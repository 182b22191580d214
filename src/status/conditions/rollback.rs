//! Warns of the outage that the rollback of an unconfirmed change would cause.

use crate::impact::emptied_by_rollback;
use lvs_cluster::gossip::ClusterView;
use lvs_model::{
    Code, Problem, ServiceName, Severity, Subject,
    state::{ClusterState, join_abbreviated},
};

#[derive(Debug, thiserror::Error)]
#[error(
    "service {} goes down if revision {revision} is rolled back, because none of its former \
     servers can take clients",
    join_abbreviated(.services)
)]
pub struct RollbackUnsafe {
    revision: u64,
    services: Vec<ServiceName>,
}

impl RollbackUnsafe {
    pub fn find(state: &ClusterState, view: &ClusterView) -> Option<Self> {
        let services = emptied_by_rollback(state, view);
        (!services.is_empty()).then_some(Self { revision: state.revision, services })
    }
}

impl Problem for RollbackUnsafe {
    fn code(&self) -> Code {
        Code::RollbackUnsafe
    }

    fn severity(&self) -> Severity {
        Severity::Warning
    }

    fn subject(&self) -> Subject {
        Subject::Cluster
    }

    fn fix(&self) -> String {
        format!(
            "keep the change with `lvs-agent confirm {}`, or enable or restore a former server \
             before its deadline",
            self.revision
        )
    }
}
