# The cluster's verdict may predate the deploy, so run the checks before clients return. `check` exits
# with 1 if one fails, and with 2 if the server has none or a pool selects it by its labels.
- name: Wait until the health checks pass
  ansible.builtin.shell:
    cmd: set -o pipefail; lvs-agent export | lvs-agent check - {{ (item.service ~ '/' ~ item.server) | quote }}
    executable: /bin/bash
  loop: "{{ (__lvs_agent_drain.stdout | default('{}') | from_json).servers | default([]) }}"
  delegate_to: "{{ __lvs_agent_director }}"
  register: __lvs_agent_check
  until: __lvs_agent_check.rc != 1
  retries: 60
  delay: 2
  changed_when: false
  failed_when: __lvs_agent_check.rc not in [0, 2]

# --wait awaits new results of the checks. It enables a server without a check too, but reports that.
- name: Enable the node's servers, and wait until they get clients
  ansible.builtin.command: lvs-agent enable {{ __lvs_agent_drain_options }} --wait
  delegate_to: "{{ __lvs_agent_director }}"
  register: __lvs_agent_enable
  when: not ansible_check_mode
  changed_when: __lvs_agent_enable.rc != 0 or (__lvs_agent_enable.stdout | from_json).changed
  failed_when: __lvs_agent_enable.rc != 0 and 'it has no health check' not in __lvs_agent_enable.stdout ~ __lvs_agent_enable.stderr
