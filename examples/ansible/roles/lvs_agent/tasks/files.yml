- name: Create the directories of scripts and secrets
  ansible.builtin.file:
    path: "{{ item.path }}"
    state: directory
    owner: root
    group: root
    mode: "{{ item.mode }}"
  loop:
    - {path: "{{ __lvs_agent_script_directory }}", mode: "0755", files: "{{ lvs_agent_scripts }}"}
    - {path: /etc/lvs-agent/check-secrets, mode: "0700", files: "{{ lvs_agent_secrets | select('match', 'check-secrets/') | list }}"}
  loop_control:
    label: "{{ item.path }}"
  when: item.files | length > 0

# With Windows line ends, the kernel would not find the interpreter.
- name: Copy the scripts
  ansible.builtin.copy:
    content: "{{ lookup('file', item, rstrip=false) | regex_replace(line_end, '') | string }}"
    dest: "{{ __lvs_agent_script_directory }}/{{ item | basename }}"
    owner: root
    group: root
    mode: "0755"
  vars:
    line_end: '\r(?=\n)'
  loop: "{{ lvs_agent_scripts }}"
  diff: false

- name: Write the secrets
  ansible.builtin.copy:
    content: "{{ __lvs_agent_secret_files[item] | string }}"
    dest: /etc/lvs-agent/{{ item }}
    owner: root
    group: root
    mode: "0600"
  loop: "{{ __lvs_agent_secret_files | list }}"
  diff: false
  no_log: true
  notify: Load the settings of lvs-agent
