//! Warns about checks of MySQL that do not log in.

use lvs_model::{
    Check, CheckKind, RealServer, Service,
    check::{
        protocol::{AppProtocol, MYSQL_PORT},
        steps::{Step, Transport},
    },
    state::{MAX_EXAMINED, RuleSet, Warning},
    verdict::check_address,
};

/// One warning for each service that connects to MySQL's port without logging in.
pub fn bare_checks(rules: &RuleSet) -> impl Iterator<Item = Warning> {
    let is_affected = |service: &Service, server: &RealServer| {
        // Behind NAT the servers of such a service may listen on another port.
        let serves_mysql = |check: &Check| {
            check.port.is_none() && service.listener.first_port() == Some(MYSQL_PORT)
        };
        let mut bare = service.checks_of(server).filter(|check| sends_nothing(&check.kind));
        let lacks_user = |check: &Check| matches!(&check.kind, CheckKind::Protocol(own) if own.protocol == AppProtocol::Mysql && own.user.is_none());
        service.checks_of(server).any(lacks_user)
            || bare.any(|check| {
                check_address(service, server, check).port() == MYSQL_PORT || serves_mysql(check)
            })
    };
    let affected = rules
        .services
        .values()
        .filter(move |service| service.servers.values().any(|server| is_affected(service, server)));
    affected
        .map(|service| Warning::MysqlCheckWithoutUser { service: service.name.clone() })
        .take(MAX_EXAMINED)
}

fn sends_nothing(kind: &CheckKind) -> bool {
    let sends = |step: &Step| matches!(step, Step::Send(_) | Step::SendFile(_));
    match kind {
        CheckKind::Steps(check) => {
            check.transport == Transport::Tcp && !check.steps.iter().any(sends)
        }
        other => *other == CheckKind::Tcp,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::parse;

    #[test]
    fn only_bare_checks_of_mysql_warn() {
        for (port, server, check, warns) in [
            (3306, "", "type = 'tcp'", true),
            (80, "", "type = 'tcp', port = 3306", true),
            (80, ", port = 3306", "type = 'tcp'", true),
            (3306, ", port = 3307", "type = 'tcp', steps = [{ expect = 'mysql' }]", true),
            (80, ", check = { port = 3306 }", "type = 'tcp'", true),
            (3306, "", "type = 'tcp', port = 9200", false),
            (3306, "", "type = 'mysql'", true),
            (3306, "", "type = 'mysql', user = 'probe'", false),
            (80, "", "type = 'tcp'", false),
        ] {
            let text = format!(
                "vip = [{{ name = 'v', interface = 'eth0', addresses = ['10.0.0.100'] }}]\n\
                 [[service]]\nname = 's'\nvip = 'v'\nforward = 'nat'\nport = {port}\ncheck = {{ \
                 {check} }}\nserver = [{{ name = 'r', address = '10.0.0.1'{server} }}]"
            );
            assert_eq!(
                bare_checks(&parse("c.toml", &text).unwrap()).count(),
                usize::from(warns),
                "{text}"
            );
        }
    }
}
