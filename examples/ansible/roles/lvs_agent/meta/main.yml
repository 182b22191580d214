galaxy_info:
  role_name: lvs_agent
  namespace: lvs_agent
  author: The lvs-agent contributors
  description: Sets up lvs-agent as a pair or as an LVS site
  license: MIT OR Apache-2.0
  min_ansible_version: "2.14"
  galaxy_tags: [ipvs, loadbalancer, vrrp]
dependencies: []
