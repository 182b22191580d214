- name: Check the play
  ansible.builtin.assert:
    that:
      - lvs_agent_directors | length > 0
      - ansible_play_hosts_all is subset(__lvs_agent_hosts)
      - ansible_play_batch | length == ansible_play_hosts | length
    fail_msg: >-
      The play needs a group `directors`, only hosts of one cluster, and no `serial`. The role itself
      restarts one agent at a time. To try a setting on one node first, use --limit.
    quiet: true
  run_once: true

- name: Check the secrets
  ansible.builtin.assert:
    that:
      - __lvs_agent_secret_files | reject('match', '(check-secrets/)?[A-Za-z0-9][A-Za-z0-9_.-]*$') | list | length == 0
      - __lvs_agent_secret_files | select('in', ['agent.toml', 'cluster.toml']) | list | length == 0
      - not __lvs_agent_enrols or lvs_agent_enrol_secret | trim | length >= 32
    quiet: true

# Read once, so that every director stores the text that was verified. Ansible's message about a faulty
# template quotes all of it, with any credentials.
- name: Read the cluster file
  ansible.builtin.set_fact:
    __lvs_agent_cluster_text: "{{ __lvs_agent_cluster_source | string }}"
  run_once: true
  no_log: true
  register: __lvs_agent_read
  ignore_errors: true

- name: Require a cluster file
  ansible.builtin.assert:
    that: __lvs_agent_read is succeeded and __lvs_agent_cluster_text | trim | length > 0
    fail_msg: >-
      {{ lvs_agent_cluster_file }} is missing or empty, or its template has an error. Ansible's message may quote
      credentials; to see it, run `ansible HOST -i INVENTORY -m debug -a "msg={{ '{{' }} lookup('template', 'FILE') }}"`.
    quiet: true
  run_once: true
