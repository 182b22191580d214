# agent.toml already has these values, so `configure` only prepares the kernel and starts the service.
# It reads the membership from the disk, where a slow start cannot hide it.
- name: Start the agent
  ansible.builtin.command: >-
    lvs-agent configure --json {{ '--dry-run --force' if ansible_check_mode else '' }}
    --node {{ lvs_agent_node | quote }} --address {{ lvs_agent_address | quote }} --roles {{ __lvs_agent_roles | join(',') }}
  register: __lvs_agent_start
  when: __lvs_agent_was_installed or not ansible_check_mode
  check_mode: false
  changed_when: >-
    __lvs_agent_start.rc == 0
    and (__lvs_agent_before.rc != 0 if ansible_check_mode else (__lvs_agent_start.stdout | from_json).changed)

- name: Note the node's cluster
  ansible.builtin.set_fact:
    __lvs_agent_cluster_id: "{{ [(__lvs_agent_start.stdout | default('{}') | from_json).member_of | default(none)] | select | list }}"

# A host that is down, failed or left out by --limit may be a member, and a second cluster would
# compete for the VIPs.
- name: Decide whether this run may create a cluster
  ansible.builtin.set_fact:
    __lvs_agent_cluster_ids: "{{ ids }}"
    __lvs_agent_is_new: "{{ ids | length == 0 and __lvs_agent_hosts is subset(ansible_play_hosts) }}"
  vars:
    ids: "{{ ansible_play_hosts | map('extract', hostvars, '__lvs_agent_cluster_id') | flatten }}"
  run_once: true

- name: Create the cluster
  ansible.builtin.include_tasks: init.yml
  when: __lvs_agent_is_new and inventory_hostname == lvs_agent_directors[0] and not __lvs_agent_enrols and not ansible_check_mode

- name: Wait until the director has a quorum
  ansible.builtin.command: lvs-agent status --json
  register: __lvs_agent_formed
  until: __lvs_agent_formed.rc == 0 and (__lvs_agent_formed.stdout | from_json).cluster.quorum | default(false)
  retries: 30
  delay: 2
  changed_when: false
  when:
    - not ansible_check_mode
    - __lvs_agent_enrols or __lvs_agent_is_director and __lvs_agent_cluster_id | length > 0
    - __lvs_agent_before.rc != 0 or not (__lvs_agent_before.stdout | from_json).cluster.quorum | default(false)

- name: Find a director
  ansible.builtin.import_tasks: find_director.yml

# A reinstalled director's return replaces the cluster's keys, which revokes the tokens. So the other
# nodes get theirs afterwards.
- name: Join the directors
  ansible.builtin.include_tasks: join.yml
  when: __lvs_agent_must_join and __lvs_agent_is_director

- name: Join the other nodes
  ansible.builtin.include_tasks: join.yml
  when: __lvs_agent_must_join and not __lvs_agent_is_director
