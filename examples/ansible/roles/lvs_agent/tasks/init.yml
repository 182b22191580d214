- name: Create the cluster on the first director
  ansible.builtin.command: lvs-agent init --json
  register: __lvs_agent_init
  changed_when: __lvs_agent_init.rc == 0
  failed_when: false
  no_log: true

- name: Report why the cluster was not created
  ansible.builtin.fail:
    msg: "{{ __lvs_agent_init.stderr_lines }}"
  when: __lvs_agent_init.rc != 0

# Each node gets a token of its own.
- name: Revoke the first tokens
  ansible.builtin.command: lvs-agent token revoke {{ (__lvs_agent_init.stdout | from_json)[item].id }}
  loop: [token, real_server_token]
  changed_when: true
