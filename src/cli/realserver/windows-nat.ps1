# Sets up a real server for LVS (Windows Server 2012 R2 or later), without an agent: @SUMMARY@
#
#   .\lvs-real.ps1 start     applies the settings; safe to repeat
#   .\lvs-real.ps1 stop      restores the previous settings
#   .\lvs-real.ps1 status    exits with 0 if all settings are applied
#
# Run it as an administrator. Routes persist across reboots. Use a static address, since DHCP
# restores the old routes.
#
# To verify the result:
#   Get-NetRoute                           shows the director as the only default gateway
#   lvs-agent status                       on a director: shows the server as in
param([Parameter(Mandatory = $true)][ValidateSet('start', 'stop', 'status')][string]$Action)
$ErrorActionPreference = 'Stop'

$Gateway = '@GATEWAY@'  # the directors' floating address on this network
$Kept = Join-Path $env:ProgramData 'lvs-real-routes.json'

$everywhere = if ($Gateway.Contains(':')) { '::/0' } else { '0.0.0.0/0' }
$routes = @(Get-NetRoute -DestinationPrefix $everywhere -ErrorAction SilentlyContinue)
$others = @($routes | Where-Object { $_.NextHop -ne $Gateway })
$isThere = $others.Count -lt $routes.Count

switch ($Action) {
    'start' {
        if (-not (Test-Path $Kept)) {
            $former = @($others | ForEach-Object { @{ index = $_.InterfaceIndex; via = $_.NextHop; metric = $_.RouteMetric } })
            ConvertTo-Json $former | Set-Content $Kept
        }
        if (-not $isThere) {
            $towards = Find-NetRoute -RemoteIPAddress $Gateway | Select-Object -First 1
            New-NetRoute -DestinationPrefix $everywhere -InterfaceIndex $towards.InterfaceIndex -NextHop $Gateway | Out-Null
        }
        foreach ($route in $others) {
            Remove-NetRoute -DestinationPrefix $everywhere -InterfaceIndex $route.InterfaceIndex -NextHop $route.NextHop -Confirm:$false
        }
    }
    'stop' {
        if (-not (Test-Path $Kept)) { exit 0 }
        if ($isThere) { Remove-NetRoute -DestinationPrefix $everywhere -NextHop $Gateway -Confirm:$false }
        # Keep a default route that was added since `start`.
        if ($others.Count -eq 0) {
            foreach ($former in (Get-Content $Kept -Raw | ConvertFrom-Json)) {
                New-NetRoute -DestinationPrefix $everywhere -InterfaceIndex $former.index -NextHop $former.via -RouteMetric $former.metric | Out-Null
            }
        }
        Remove-Item $Kept
    }
    'status' {
        if (-not $isThere) { Write-Output "missing: the default route to $Gateway" }
        $others | ForEach-Object { Write-Output "another default route, to $($_.NextHop)" }
        if (-not $isThere -or $others.Count -gt 0) { exit 1 }
    }
}
