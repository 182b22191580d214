- name: Write agent.toml
  ansible.builtin.template:
    src: agent.toml.j2
    dest: /etc/lvs-agent/agent.toml
    owner: root
    group: root
    mode: "0600"
    backup: "{{ __lvs_agent_is_foreign }}"
    validate: lvs-agent validate %s
  # It may have a receiver's token. The next task shows the lines without it.
  diff: false
  notify: Load the settings of lvs-agent

- name: Show the changed lines of agent.toml
  ansible.builtin.debug:
    msg: >-
      {{ (old | reject('in', new) | map('regex_replace', '^', '- ') | list
          + new | reject('in', old) | map('regex_replace', '^', '+ ') | list)
         | map('regex_replace', __lvs_agent_credential, mask) | list }}
  vars:
    old: "{{ __lvs_agent_previous_toml.splitlines() if __lvs_agent_header in __lvs_agent_previous_toml else [] }}"
    new: "{{ __lvs_agent_toml.splitlines() }}"
    mask: '\1<hidden>'
  when: ansible_diff_mode and old != new
