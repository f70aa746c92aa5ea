/**
 * Generates shell completion scripts from the catalogue. The scripts complete commands, flags and
 * flag values without running `quorate`.
 *
 * Invariants:
 * - I1 A command or flag added to the catalogue is completed automatically.
 * - I2 A flag's value is never mistaken for a command.
 * - I3 Both shells parse the line in the same way. zsh also shows descriptions.
 */
import { ALARM_KINDS } from "../contract/requests.ts";
import { GROUPS, type CommandSpec, type FlagSpec } from "./catalogue/catalogue.ts";
import { GLOBAL_FLAGS } from "./global-flags.ts";

export type ShellName = "bash" | "zsh";

/** Returns the completion script for `shell`. */
export function completionScript(shell: ShellName, commands: readonly CommandSpec[]): string {
  const scopes = buildScopes(commands);
  return shell === "bash" ? bash(scopes) : zsh(scopes);
}

/** A completion candidate and its description. */
type Candidate = readonly [word: string, meaning: string];

/** The words, flags and operands that can follow a command or command group. */
interface Scope {
  readonly words: Map<string, string>;
  readonly flags: Map<string, Flag>;
  /** The operand syntax. Determines whether to complete file names, or a program after `--`. */
  operands: string;
}
interface Flag {
  readonly meaning: string;
  /** The placeholder for the flag's value. Undefined for a boolean flag. */
  readonly value: string | undefined;
}
type Scopes = ReadonlyMap<string, Scope>;

/** The flags that have a fixed set of values. */
const FLAG_CHOICES: Readonly<Record<string, string>> = { "--output|-o": "table json" };
/** The commands whose operand has a fixed set of values. */
const OPERAND_CHOICES: Readonly<Record<string, readonly string[]>> = {
  completion: ["bash", "zsh"],
  "alarm clear": ALARM_KINDS,
};

const HELP: FlagSpec = { usage: "-h, --help", meaning: "show usage and examples" };

function buildScopes(commands: readonly CommandSpec[]): Scopes {
  const scopes = new Map<string, Scope>();
  const at = (path: string): Scope => {
    const known = scopes.get(path);
    if (known !== undefined) return known;
    const scope: Scope = { words: new Map(), flags: new Map(), operands: "" };
    for (const flag of [...GLOBAL_FLAGS, HELP]) addFlag(scope, flag);
    scopes.set(path, scope);
    return scope;
  };
  for (const { path, summary, flags, operands } of commands) {
    const words = path.split(" ");
    for (const [depth, word] of words.entries()) {
      const group = depth < words.length - 1;
      const parent = at(words.slice(0, depth).join(" "));
      if (!group || !parent.words.has(word))
        parent.words.set(word, group ? (GROUPS[word] ?? word) : summary);
    }
    const scope = at(path);
    scope.operands = operands;
    for (const flag of flags) addFlag(scope, flag);
  }
  const help = scopes.get("help");
  for (const [word, meaning] of scopes.get("")?.words ?? []) help?.words.set(word, meaning);
  return scopes;
}

function addFlag({ flags }: Scope, { usage, meaning }: FlagSpec): void {
  const value = /<([^>]+)>/.exec(usage)?.[1]?.toLowerCase();
  for (const [name] of usage.matchAll(/(?<=^|, )--?[a-z][a-z0-9-]*/g))
    flags.set(name, { meaning, value });
}

/**
 * Returns the flags of all commands, filtered by their value placeholder (such as `file`) with the
 * predicate `value`.
 */
function flagsWith(scopes: Scopes, value: (text: string) => boolean): readonly string[] {
  const found = new Set<string>();
  for (const { flags } of scopes.values())
    for (const [name, flag] of flags)
      if (flag.value !== undefined && value(flag.value)) found.add(name);
  return [...found].sort();
}

/** Reports whether a placeholder stands for a file or directory. */
const isFile = (value: string): boolean => /^(file|dir)$/.test(value);

/** Returns the operand name without brackets: `file` for `<file>` or `[file]`. */
const operandOf = ({ operands }: Scope): string => operands.replaceAll(/[<>[\]]/g, "");
const runsCommand = ({ operands }: Scope): boolean => operands.includes("[command...]");

function bash(scopes: Scopes): string {
  const pattern = (names: readonly string[]): string => names.join("|");
  const cases = [...scopes].map(([path, scope]) => {
    const words = [...scope.words.keys(), ...(OPERAND_CHOICES[path] ?? [])];
    const flags = [...scope.flags.keys()].filter((name) => name.startsWith("--"));
    return `    "${path}") words="${words.sort().join(" ")}" flags="${flags.sort().join(" ")}" ;;`;
  });
  const choices = Object.entries(FLAG_CHOICES).map(
    ([names, words]) => `    ${names}) words="${words}" ;;`,
  );
  return `# eval "$(quorate completion bash)"
_quorate() {
  # Split the line here, because bash would also split URLs at colons.
  local line="\${COMP_LINE:0:COMP_POINT}" current="" verb="" value="" word words="" flags=""
  local -a given
  read -ra given <<<"$line"
  case "$line" in
    *[[:space:]]) ;;
    *) current="\${given[\${#given[@]} - 1]}"; unset "given[\${#given[@]} - 1]" ;;
  esac
  for word in "\${given[@]:1}"; do
    if [ -n "$value" ]; then value=""; continue; fi
    case "$word" in
      ${pattern(flagsWith(scopes, () => true))}) value="$word" ;;
      -*) ;;
      *) case "\${verb:+$verb }$word" in
        ${pathPattern(scopes)}) verb="\${verb:+$verb }$word" ;;
      esac ;;
    esac
  done
  case "$verb" in
${cases.join("\n")}
  esac
  case "$value" in
    "") case "$current" in -*) words="$flags" ;; esac ;;
${choices.join("\n")}
    *) words="" ;;
  esac
  COMPREPLY=($(compgen -W "$words" -- "$current"))
}
complete -o default -F _quorate quorate`;
}

/** Returns a bash or zsh `case` pattern that matches every command and command group. */
function pathPattern(scopes: Scopes): string {
  return [...scopes.keys()]
    .filter((path) => path !== "")
    .map((path) => (path.includes(" ") ? `"${path}"` : path))
    .join("|");
}

function zsh(scopes: Scopes): string {
  const pattern = (names: readonly string[]): string => `(${names.join("|")})`;
  const formatList = (candidates: readonly Candidate[]): string =>
    candidates.map(([word, meaning]) => quote(`${word}:${meaning}`)).join(" ");
  const cases = [...scopes].map(([path, scope]) => {
    const words = [...scope.words];
    const choices = OPERAND_CHOICES[path] ?? [];
    const flags = [...scope.flags].map(([name, { meaning }]): Candidate => [name, meaning]);
    const operands = isFile(operandOf(scope)) ? " operands=files" : "";
    const all = [...words, ...choices.map((word): Candidate => [word, operandOf(scope)])];
    return `    (${quote(path)}) offers=(${formatList(all)}) flags=(${formatList(flags)})${operands} ;;`;
  });
  const choices = Object.entries(FLAG_CHOICES).map(
    ([names, words]) => `      (${names}) compadd -- ${words} ;;`,
  );
  const running = [...scopes].filter(([, scope]) => runsCommand(scope)).map(([path]) => path);
  return `#compdef quorate
# eval "$(quorate completion zsh)", or save this script as _quorate in a directory on $fpath.
_quorate() {
  local verb='' value='' word operands=''
  local -i at
  local -a offers flags
  for ((at = 2; at < CURRENT; at++)); do
    word=$words[at]
    if [[ -n $value ]]; then value=''; continue; fi
    case $word in
      (--) if [[ $verb == ${pattern(running)} ]]; then
          shift $at words; ((CURRENT -= at)); _normal; return
        fi ;;
      ${pattern(flagsWith(scopes, () => true))} value=$word ;;
      (-*) ;;
      (*) case "\${verb:+$verb }$word" in
        (${pathPattern(scopes)}) verb="\${verb:+$verb }$word" ;;
      esac ;;
    esac
  done
  case $verb in
${cases.join("\n")}
  esac
  if [[ -z $value && $PREFIX == --*=* ]]; then value=\${PREFIX%%=*}; compset -P 1 '*='; fi
  if [[ -n $value ]]; then
    case $value in
${choices.join("\n")}
      ${pattern(flagsWith(scopes, isFile))} _files ;;
      (*) _message "value of $value" ;;
    esac
  elif [[ $PREFIX == -* ]]; then
    _describe -o flag flags
  elif (( $#offers )); then
    _describe -t verbs command offers
  elif [[ $operands == files ]]; then
    _files
  else
    _message operand
  fi
}
if [[ $funcstack[1] == _quorate ]]; then
  _quorate "$@"
else
  # Run compinit only if it has not run yet. -i skips insecure directories without a prompt.
  (( $+functions[compdef] )) || { autoload -Uz compinit && compinit -i }
  compdef _quorate quorate
fi`;
}

/** Quotes `text` as a single zsh word. */
function quote(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}
