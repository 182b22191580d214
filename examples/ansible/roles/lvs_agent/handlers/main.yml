# Exit code 3 means that the agent is not running. A later task starts it.
- name: Reload lvs-agent
  ansible.builtin.command: lvs-agent reload
  register: __lvs_agent_reload
  changed_when: __lvs_agent_reload.rc == 0
  failed_when: false
  when: not ansible_check_mode
  listen: Load the settings of lvs-agent

# Exit code 5 has other causes too, which a restart would hide.
- name: Restart lvs-agent if a reload cannot load the edit
  ansible.builtin.command: lvs-agent restart
  register: __lvs_agent_restart
  changed_when: __lvs_agent_restart.rc == 0
  failed_when: false
  throttle: 1
  when: not ansible_check_mode and __lvs_agent_reload.rc == 5 and '`lvs-agent restart`' in __lvs_agent_reload.stderr
  listen: Load the settings of lvs-agent

- name: Undo settings that lvs-agent has refused
  ansible.builtin.include_tasks: restore.yml
  when: not ansible_check_mode and __lvs_agent_reload.rc not in [0, 3] and __lvs_agent_restart.rc | default(1) != 0
  listen: Load the settings of lvs-agent
