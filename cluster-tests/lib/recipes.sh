# Library for a pair that is run from files, with the recipes of the manual.
# shellcheck shell=bash
. "$(dirname "${BASH_SOURCE[0]}")/pair.sh"
. "$(dirname "${BASH_SOURCE[0]}")/manual.sh"
. "$(dirname "${BASH_SOURCE[0]}")/enrol.sh"

with_peers() { sed 's/^ *vrid = .*/&\npeers = ["10.0.0.11", "10.0.0.12"]/'; }
# recipe_rules RECIPE prints its cluster.toml. Port 7 stands for 443, and port 80 for the database.
recipe_rules() {
  case $1 in
  floating) floating_file ;;
  unicast) guide_file | with_peers ;;
  route) floating_file && example common-setups Send toml ;;
  active) example common-setups An toml ;;
  ports) ports_file | sed s/443/7/ ;;
  balanced) recipe_rules ports | sed '/^scheduler/d; s/, weight = 2//' ;;
  renamed) recipe_rules balanced | sed 's/"web"/"www"/; s/"proxy"/"site"/; s/= 51/= 61/' ;;
  own) vips_alone && example common-setups Directors toml ;;
  database)
    floating_file
    example databases Patroni toml | sed 's/5432\|8008/80/; s|/primary|/|; s/" }/", agentless = true }/g'
    ;;
  esac
}
# recipe_settings RECIPE prints its agent.toml.
recipe_settings() {
  case $1 in
  ports | balanced | renamed | own) block '# agent.toml' ;;
  *) block '# agent.toml' | sed 's/, "real-server"//' && guide_track ;;
  esac
}
# put_recipe HOST RECIPE: writes the three files. The sed script $EDIT changes both TOML files.
put_recipe() {
  recipe_settings "$2" | sed "${EDIT:-}" | put_file "$1" agent.toml
  recipe_rules "$2" | sed "${EDIT:-}" | put_file "$1" cluster.toml
  put_file "$1" enrol.secret <<<"$SECRET"
}
reload_recipe() {
  put_recipe "$@"
  on "$1" lvs-agent reload >"$SCRATCH/reloaded" 2>&1 || give_up "$1 refuses $2: $(cat "$SCRATCH/reloaded")"
}
start_recipe() { both own_web && both put_recipe "$1" && start-agent d1 d2 && sleep 5 && pair_is_whole; }
