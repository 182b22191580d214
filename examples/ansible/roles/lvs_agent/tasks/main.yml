- name: Check the play and its variables
  ansible.builtin.import_tasks: check.yml

# `env` exits with 127 if the program is missing.
- name: Look for a running agent, and for settings that an interrupted run did not load
  ansible.builtin.command: env lvs-agent status --json
  register: __lvs_agent_before
  check_mode: false
  failed_when: false
  changed_when: >-
    __lvs_agent_before.rc == 0 and (__lvs_agent_before.stdout | from_json).conditions
    | selectattr('code', 'eq', 'file_not_loaded')
    | selectattr('node', 'eq', (__lvs_agent_before.stdout | from_json).self)
    | selectattr('message', 'search', '/etc/lvs-agent/agent.toml') | list | length > 0
  notify: Load the settings of lvs-agent

- name: Read the present files
  ansible.builtin.import_tasks: read.yml

# A newer package restarts the agent, so upgrade.yml installs it, in the right order.
- name: Install the package
  ansible.builtin.include_tasks: install.yml
  when: not __lvs_agent_was_installed

- name: Distribute scripts and secrets
  ansible.builtin.include_tasks: files.yml
  when: lvs_agent_scripts | length + __lvs_agent_secret_files | length > 0

# Without that role the node gives up the VIP on lo, which would break its connections.
- name: Drain a director that stops being a real server
  ansible.builtin.include_tasks: drain.yml
  when:
    - __lvs_agent_is_director and 'real-server' not in __lvs_agent_roles
    - __lvs_agent_previous_toml is search('(?m)^roles = .*"real-server"')
    - __lvs_agent_before.rc == 0
    - servers | selectattr('node', 'eq', lvs_agent_node | lower) | list | length > 0
  vars:
    servers: "{{ (__lvs_agent_before.stdout | from_json).services | map(attribute='servers') | flatten }}"

- name: Write the settings
  ansible.builtin.import_tasks: settings.yml

- name: Load the settings before the cluster file, which may need them
  ansible.builtin.meta: flush_handlers

- name: Form the cluster
  ansible.builtin.import_tasks: form.yml

- name: Show what a new cluster would get
  ansible.builtin.debug:
    msg: "{{ ['would create a cluster with:'] + __lvs_agent_cluster_text | regex_replace('#.*', '') | regex_findall(__lvs_agent_outline) }}"
  when: not __lvs_agent_director
  changed_when: true
  run_once: true

- name: Put the cluster file in force
  ansible.builtin.include_tasks: apply.yml
  when: __lvs_agent_director | length > 0
