- name: Check the kind of package
  ansible.builtin.assert:
    that: lvs_agent_package | default('') is search('[.](deb|rpm)$')
    fail_msg: lvs_agent_package must name a .deb or an .rpm file on the control machine.
    quiet: true

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ lvs_agent_package }}"
    dest: /var/cache/lvs-agent{{ lvs_agent_package | splitext | last }}
    mode: "0644"
  diff: false

# In check mode the file has not been copied.
- name: Install the .deb
  ansible.builtin.apt:
    deb: /var/cache/lvs-agent.deb
  when: lvs_agent_package.endswith('.deb') and not ansible_check_mode

- name: Install the .rpm
  ansible.builtin.dnf:
    name: /var/cache/lvs-agent.rpm
    # scripts/package does not sign it.
    disable_gpg_check: true
  when: lvs_agent_package.endswith('.rpm') and not ansible_check_mode
