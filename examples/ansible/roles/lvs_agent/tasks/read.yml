- name: Read agent.toml
  ansible.builtin.command: sh -c 'test ! -e /etc/lvs-agent/agent.toml || cat /etc/lvs-agent/agent.toml'
  register: __lvs_agent_found
  check_mode: false
  changed_when: false
  no_log: true

- name: Look for the director's copy of the cluster file
  ansible.builtin.stat:
    path: /etc/lvs-agent/cluster.toml
    get_checksum: false
    get_mime: false
    get_attributes: false
  register: __lvs_agent_copy
  when: __lvs_agent_enrols

- name: Remember the files
  ansible.builtin.set_fact:
    __lvs_agent_previous_toml: "{{ __lvs_agent_found.stdout }}"
    __lvs_agent_is_foreign: >-
      {{ __lvs_agent_header not in __lvs_agent_found.stdout and __lvs_agent_found.stdout is search(__lvs_agent_own_setting) }}
    __lvs_agent_has_cluster_file: "{{ __lvs_agent_copy.stat.exists | default(false) }}"
  no_log: true

- name: Refuse to overwrite settings that the role did not write
  ansible.builtin.fail:
    msg: >-
      /etc/lvs-agent/agent.toml has settings that would be lost. Copy them to lvs_agent_settings, and
      run the play once with -e lvs_agent_replace_settings=true, which keeps a backup.
  when: __lvs_agent_is_foreign and not lvs_agent_replace_settings | bool
