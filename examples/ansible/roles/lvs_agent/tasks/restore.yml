# The agent could not start with the refused file after a reboot.
- name: Put the previous agent.toml back
  ansible.builtin.copy:
    content: |
      {{ __lvs_agent_previous_toml }}
    dest: /etc/lvs-agent/agent.toml
    owner: root
    group: root
    mode: "0600"
  when: __lvs_agent_previous_toml | length > 0
  diff: false
  no_log: true

# A reload that refuses `roles` has loaded the other settings.
- name: Load the previous agent.toml
  ansible.builtin.command: lvs-agent reload
  changed_when: false
  failed_when: false

- name: Report the refused settings
  ansible.builtin.fail:
    msg: "{{ __lvs_agent_reload.stderr_lines + __lvs_agent_restart.stderr_lines | default([]) + ['The previous agent.toml is back.'] }}"
