# Only a director can change the cluster. It need not be in the play, and any of them may be down.
- name: Ask the directors for their status
  ansible.builtin.command: env lvs-agent status --json
  loop: "{{ lvs_agent_directors }}"
  delegate_to: "{{ item }}"
  register: __lvs_agent_asked
  run_once: true
  ignore_unreachable: true
  # Without this, run_once ends the play at an unreachable host.
  ignore_errors: true
  check_mode: false
  changed_when: false
  failed_when: false

- name: Choose a director that has a quorum
  ansible.builtin.set_fact:
    __lvs_agent_director: "{{ ready[0].key | default('') }}"
    __lvs_agent_status: "{{ ready[0].value | default({}) }}"
    __lvs_agent_seen_ids: "{{ members | map(attribute='value.cluster.id') | list }}"
  vars:
    answers: "{{ __lvs_agent_asked.results | selectattr('rc', 'defined') | selectattr('rc', 'eq', 0) | list }}"
    statuses: "{{ dict(answers | map(attribute='item') | zip(answers | map(attribute='stdout') | map('from_json'))) }}"
    members: "{{ statuses | dict2items | selectattr('value.cluster') | list }}"
    ready: "{{ members | selectattr('value.cluster.quorum') | list }}"
  run_once: true

- name: Require one cluster, with a quorum
  ansible.builtin.assert:
    that:
      - __lvs_agent_director | length > 0 or ansible_check_mode and __lvs_agent_is_new | default(false)
      - ids | length <= 1
    fail_msg: >-
      {{ 'The hosts are in different clusters: ' ~ ids | join(', ') ~ '. See `lvs-agent status` on each.' if ids | length > 1 else
         'No director with a quorum responds. A new cluster is created only in a run that reaches every host, '
         ~ 'if none of them is a member. If the directors are lost, restore a backup with `lvs-agent recover`.' }}
    quiet: true
  vars:
    ids: "{{ (__lvs_agent_seen_ids + __lvs_agent_cluster_ids | default([])) | unique | list }}"
  run_once: true
