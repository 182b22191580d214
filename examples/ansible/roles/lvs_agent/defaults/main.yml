# README.md and meta/argument_specs.yml describe these, and the variables without a default.
lvs_agent_directors: "{{ groups.directors | default([]) }}"
lvs_agent_real_servers: "{{ groups.real_servers | default([]) }}"
lvs_agent_witnesses: "{{ groups.witnesses | default([]) }}"
lvs_agent_node: "{{ inventory_hostname_short }}"

lvs_agent_settings: {}
lvs_agent_scripts: []
lvs_agent_secrets: {}

lvs_agent_strict: true
lvs_agent_prune: false
lvs_agent_replace_settings: false

lvs_agent_drain_reason: deploy
lvs_agent_drain_timeout: 10m
