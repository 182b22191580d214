- name: Remember the settings in force
  ansible.builtin.set_fact:
    __lvs_agent_previous_toml: "{{ __lvs_agent_toml | trim }}"
    __lvs_agent_is_foreign: false
    __lvs_agent_has_cluster_file: true
  no_log: true

- name: Write the settings again
  ansible.builtin.import_tasks: settings.yml
