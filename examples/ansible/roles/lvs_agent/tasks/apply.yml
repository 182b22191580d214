# The file may have credentials, so the tasks that pass it are hidden. The commands mask them in their
# own output, which the tasks after them show.
- name: Plan and apply on one director
  delegate_to: "{{ __lvs_agent_director }}"
  run_once: true
  vars:
    prune: "{{ '--prune' if lvs_agent_prune | bool else '' }}"
  block:
    - name: Plan the change
      ansible.builtin.command:
        cmd: lvs-agent plan --exit-code {{ prune }} -
        stdin: "{{ __lvs_agent_cluster_text }}"
      register: __lvs_agent_plan
      check_mode: false
      changed_when: false
      failed_when: false
      no_log: true

    - name: Show the plan
      ansible.builtin.assert:
        that: __lvs_agent_plan.rc in [0, 10]
        success_msg: "{{ __lvs_agent_plan.stdout_lines + __lvs_agent_plan.stderr_lines }}"
        fail_msg: "{{ __lvs_agent_plan.stdout_lines + __lvs_agent_plan.stderr_lines }}"
      changed_when: ansible_check_mode and __lvs_agent_plan.rc == 10

    # Also without changes: an interrupted run may have left this file in force, but unconfirmed.
    # --wait fails while any node is down, so only the first configuration has it.
    - name: Apply the cluster file, and roll back if a service breaks
      ansible.builtin.command:
        cmd: >-
          lvs-agent apply --verify --message Ansible {{ prune }}
          {{ '--strict' if lvs_agent_strict | bool and __lvs_agent_plan.rc == 10 else '' }}
          {{ '' if __lvs_agent_status.vips else '--wait' }} -
        stdin: "{{ __lvs_agent_cluster_text }}"
      register: __lvs_agent_apply
      when: not ansible_check_mode
      changed_when: __lvs_agent_plan.rc == 10 and __lvs_agent_apply.rc in [0, 13, 14]
      failed_when: false
      no_log: true

    - name: Report why the cluster file is not in force
      ansible.builtin.fail:
        msg: >-
          {{ __lvs_agent_apply.stderr_lines + ['To remove or move a service or VIP on purpose, set lvs_agent_prune.
          To accept other warnings, set lvs_agent_strict to false.'] }}
      when: not ansible_check_mode and __lvs_agent_apply.rc != 0

# A reload obeys its file without verifying it. So a director gets the file only once it is in force,
# and agent.toml names it only once it exists.
- name: Store the cluster file on the director
  ansible.builtin.copy:
    content: "{{ __lvs_agent_cluster_text | string }}"
    dest: /etc/lvs-agent/cluster.toml
    owner: root
    group: root
    mode: "0600"
  when: __lvs_agent_enrols
  diff: false
  no_log: true

- name: Name the cluster file in agent.toml
  ansible.builtin.include_tasks: name_cluster_file.yml
  when: __lvs_agent_enrols and not __lvs_agent_has_cluster_file

- name: Load that setting
  ansible.builtin.meta: flush_handlers

# `health` exits with 0 for OK and 1 for a warning.
- name: Wait until nothing is critical
  ansible.builtin.command: lvs-agent health
  delegate_to: "{{ __lvs_agent_director }}"
  run_once: true
  register: __lvs_agent_health
  until: __lvs_agent_health.rc < 2
  retries: 15
  delay: 2
  when: not ansible_check_mode
  changed_when: false
  failed_when: __lvs_agent_health.rc >= 2
