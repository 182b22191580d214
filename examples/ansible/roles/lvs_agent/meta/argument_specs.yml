argument_specs:
  main:
    short_description: Install lvs-agent, form its cluster and put the cluster file in force
    options:
      lvs_agent_address:
        type: str
        required: true
        description: The address at which other nodes reach this one. Set it in the inventory.
      lvs_agent_cluster_file:
        type: str
        required: true
        description: The cluster file on the control machine. A name that ends in .j2 is a template.
      lvs_agent_package: &package
        type: str
        description: The .deb or .rpm on the control machine. A host without lvs-agent needs it.
      lvs_agent_enrol_secret:
        type: str
        no_log: true
        description: At least 32 random characters. With it, the directors form their cluster from files.
      lvs_agent_node: &node
        type: str
        description: The node's name. The default is the inventory name up to its first dot.
      lvs_agent_settings:
        type: dict
        default: {}
        description: Further keys of agent.toml.
      lvs_agent_scripts:
        type: list
        elements: str
        default: []
        description: Script files on the control machine, for checks, tracks and notifications.
      lvs_agent_secrets:
        type: dict
        no_log: true
        default: {}
        description: The content of private files, by NAME or check-secrets/NAME in /etc/lvs-agent.
      lvs_agent_strict:
        type: bool
        default: true
        description: Refuse a changed cluster file that has a warning.
      lvs_agent_prune:
        type: bool
        default: false
        description: Allow the cluster file to remove or move services and VIPs.
      lvs_agent_replace_settings:
        type: bool
        default: false
        description: Replace an agent.toml with settings that the role did not write, and keep a backup.
      lvs_agent_directors: &directors
        type: list
        elements: str
        description: The inventory names of all directors. The default is the group directors.
      lvs_agent_real_servers:
        type: list
        elements: str
        description: Those of all real servers that run an agent. The default is the group real_servers.
      lvs_agent_witnesses:
        type: list
        elements: str
        description: Those of all witnesses. The default is the group witnesses.

  upgrade:
    short_description: Install another package on one node, and see that its agent runs it
    options:
      lvs_agent_package:
        <<: *package
        required: true

  drain:
    short_description: Take this node's servers out of rotation, and wait for their connections
    options:
      lvs_agent_node: *node
      lvs_agent_directors: *directors
      lvs_agent_drain_reason: &reason
        type: str
        default: deploy
        description: Marks the drains as this play's. The play stops at any other drain.
      lvs_agent_drain_timeout:
        type: str
        default: 10m
        description: The longest wait for the connections.

  enable:
    short_description: After drain, put this node's servers back once their health checks pass
    options:
      lvs_agent_node: *node
      lvs_agent_drain_reason: *reason
