# Sets up a real server for LVS (Windows Server 2012 R2 or later), without an agent: @SUMMARY@
#
#   .\lvs-real.ps1 start     applies the settings; safe to repeat
#   .\lvs-real.ps1 stop      restores the previous settings
#   .\lvs-real.ps1 status    exits with 0 if all settings are applied
#
# It needs a loopback adapter: run `hdwwiz` and choose "Install the hardware that I manually
# select", Network adapters, Microsoft, "Microsoft KM-TEST Loopback Adapter". Run the script as an
# administrator. Addresses persist across reboots.
#
# To verify the result:
#   Get-NetIPAddress                       shows the VIP with PrefixLength 32 (IPv6: 128)
#   ping @FIRST@     from another machine, while no director has the VIP: gets no reply
#   lvs-agent status                       on a director: shows the server as in
param([Parameter(Mandatory = $true)][ValidateSet('start', 'stop', 'status')][string]$Action)
$ErrorActionPreference = 'Stop'

$Vips = '@VIPS@'.Split(' ')
$Kept = Join-Path $env:ProgramData 'lvs-real.json'

$loopback = Get-NetAdapter -IncludeHidden | Where-Object { $_.InterfaceDescription -like '*Loopback Adapter*' } | Select-Object -First 1
if (-not $loopback) { Write-Error 'There is no loopback adapter: see the beginning of this script.' }
# Packets from directors may arrive on any connected adapter, with or without a gateway.
$outside = @(Get-NetAdapter | Where-Object { $_.Status -eq 'Up' -and $_.ifIndex -ne $loopback.ifIndex } | ForEach-Object { $_.ifIndex })
$families = @($Vips | ForEach-Object { if ($_.Contains(':')) { 'IPv6' } else { 'IPv4' } } | Select-Object -Unique)
# Each adapter's IP interfaces for the VIPs' address families. A family may be disabled.
$all = @(@($loopback.ifIndex) + $outside | ForEach-Object {
        $index = $_
        $families | ForEach-Object { Get-NetIPInterface -InterfaceIndex $index -AddressFamily $_ -ErrorAction SilentlyContinue }
    })

function Get-Prefix([string]$vip) { if ($vip.Contains(':')) { 128 } else { 32 } }
function Test-Vip([string]$vip) {
    [bool](Get-NetIPAddress -IPAddress $vip -InterfaceIndex $loopback.ifIndex -ErrorAction SilentlyContinue)
}
# The weak host model (RFC 1122 section 3.3.4.2) lets an adapter receive and send packets for
# another adapter's address.
function Test-Weak($interface) {
    "$($interface.WeakHostReceive)" -eq 'Enabled' -and "$($interface.WeakHostSend)" -eq 'Enabled'
}
# The saved settings of each adapter and family.
function Get-Former {
    if (Test-Path $Kept) { foreach ($former in (Get-Content $Kept -Raw | ConvertFrom-Json)) { $former } }
}

switch ($Action) {
    'start' {
        # Keep existing saved settings, since the current ones are ours. Add any new adapters.
        $former = @(Get-Former)
        $known = @($former | ForEach-Object { "$($_.index) $($_.family)" })
        $former += @($all | Where-Object { $known -notcontains "$($_.InterfaceIndex) $($_.AddressFamily)" } | ForEach-Object {
                @{
                    index = $_.InterfaceIndex; family = "$($_.AddressFamily)"; receive = "$($_.WeakHostReceive)"; send = "$($_.WeakHostSend)"
                    metric = $_.InterfaceMetric; automatic = "$($_.AutomaticMetric)"
                    registers = (Get-DnsClient -InterfaceIndex $_.InterfaceIndex).RegisterThisConnectionsAddress
                }
            })
        ConvertTo-Json $former | Set-Content $Kept
        # The loopback adapter must not carry outgoing routes or register the VIP in DNS.
        foreach ($family in $families) {
            Set-NetIPInterface -InterfaceIndex $loopback.ifIndex -AddressFamily $family -InterfaceMetric 254
        }
        Set-DnsClient -InterfaceIndex $loopback.ifIndex -RegisterThisConnectionsAddress $false
        foreach ($interface in $all) {
            Set-NetIPInterface -InterfaceIndex $interface.InterfaceIndex -AddressFamily "$($interface.AddressFamily)" -WeakHostReceive Enabled -WeakHostSend Enabled
        }
        foreach ($vip in $Vips) {
            if (-not (Test-Vip $vip)) {
                New-NetIPAddress -InterfaceIndex $loopback.ifIndex -IPAddress $vip -PrefixLength (Get-Prefix $vip) -SkipAsSource $true | Out-Null
            }
        }
    }
    'stop' {
        foreach ($vip in $Vips) {
            if (Test-Vip $vip) { Remove-NetIPAddress -InterfaceIndex $loopback.ifIndex -IPAddress $vip -Confirm:$false }
        }
        foreach ($former in @(Get-Former)) {
            $settings = @{ WeakHostReceive = $former.receive; WeakHostSend = $former.send }
            if ($former.index -eq $loopback.ifIndex) {
                if ($former.automatic -eq 'Enabled') { $settings.AutomaticMetric = 'Enabled' } else { $settings.InterfaceMetric = $former.metric }
                if ($former.registers) { Set-DnsClient -InterfaceIndex $former.index -RegisterThisConnectionsAddress $true }
            }
            # The adapter may have been removed.
            Set-NetIPInterface -InterfaceIndex $former.index -AddressFamily $former.family @settings -ErrorAction SilentlyContinue
        }
        if (Test-Path $Kept) { Remove-Item $Kept }
    }
    'status' {
        $missing = @($Vips | Where-Object { -not (Test-Vip $_) } | ForEach-Object { "$_ on the loopback adapter" })
        $missing += @($all | Where-Object { -not (Test-Weak $_) } | ForEach-Object { "weak host settings of interface $($_.InterfaceIndex) for $($_.AddressFamily)" })
        $missing | ForEach-Object { Write-Output "missing: $_" }
        if ($missing.Count -gt 0) { exit 1 }
    }
}
