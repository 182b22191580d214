<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>lvs-agent</short>
  <description>Traffic between the nodes of an lvs-agent cluster: Raft, gossip and VIP leases. `lvs-agent doctor` prints the commands for services, tunnels, VRRP and connection sync.</description>
  <port protocol="tcp" port="7400"/>
  <port protocol="udp" port="7400-7401"/>
</service>
