# Usage: completion.zsh SCRIPT LINE...
# Starts an interactive zsh that sources SCRIPT, then types each LINE and presses Tab.
# For each line it prints `> TYPED`, the candidates, and `= COMPLETED`.
zmodload zsh/zpty
script=$1
shift
# The inner shell records the candidates, and prints its edit buffer between two control characters.
cat > $HOME/inner.zsh <<'INNER'
PS1= RPS1=
unsetopt beep
LISTMAX=100000
. $SCRIPT
compadd() {
  # Do not record query-only calls, such as those from _describe.
  if [[ ${@[1,(i)(-|--)]} == *-(O|A|D)\ * ]]; then builtin compadd "$@"; return; fi
  local -a found
  builtin compadd -A found "$@"
  print -rl -- $found >> $HOME/offered
  builtin compadd "$@"
}
state() { print -rn -- $'\2'$BUFFER$'\3'; BUFFER= }
zle -N state
bindkey '^X^B' state
bindkey '^I' complete-word
print -n '\2\3'
INNER
zpty inner "SCRIPT=${(q)script} zsh -f -i"
zpty -w inner ". $HOME/inner.zsh"
zpty -r inner seen $'*\2\3*' || exit 1
for typed in "$@"; do
  : > $HOME/offered
  zpty -w -n inner "$typed"$'\t\x18\x02'
  zpty -r inner seen $'*\2*\3*' || exit 1
  print -r -- "> $typed"
  sort -u $HOME/offered
  print -r -- "= ${${seen##*$'\2'}%%$'\3'*}"
done
zpty -d inner
