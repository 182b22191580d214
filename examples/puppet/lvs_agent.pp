# A director of lvs-agent. Give all directors the same parameters, and run them in any order.
# docs/enrolment.md describes the three files.
class lvs_agent (
  String $package_file,
  String $agent_toml,
  String $cluster_toml,
  Sensitive[String] $secret,
) {
  package { 'lvs-agent':
    ensure   => installed,
    provider => dpkg,
    source   => $package_file,
  }

  file {
    default:
      owner   => 'root',
      mode    => '0600',
      require => Package['lvs-agent'],
      notify  => Service['lvs-agent'];
    '/etc/lvs-agent/agent.toml':
      content => $agent_toml;
    '/etc/lvs-agent/cluster.toml':
      content => $cluster_toml;
    '/etc/lvs-agent/enrol.secret':
      content => $secret;
  }

  service { 'lvs-agent':
    ensure  => running,
    enable  => true,
    # A reload moves no VIP, and fails the run if a file is bad.
    restart => 'systemctl reload lvs-agent',
  }
}
