//! Completion functions for shells. They query skep, and leave file names to the shell.

use super::Shell;

/// The completion function of a shell for `skep`, `dminit`, and `docker-machine` unless that is `another` program.
/// `None` for unsupported shells.
pub fn completion_function(shell: Shell, another: bool) -> Option<String> {
    let names = if another { "skep dminit" } else { "skep dminit docker-machine" };
    Some(match shell {
        Shell::Bash => BASH.replace("NAMES", names),
        Shell::Zsh => ZSH.replace("NAMES", names),
        Shell::Fish => {
            let line = |name| {
                format!("complete --command {name} --no-files --arguments '(__skep_complete)'\n")
            };
            FISH.to_owned() + &names.split(' ').map(line).collect::<String>()
        }
        _ => return None,
    })
}

/// bash splits words at `=` and `:`. The part before the cursor is `$2`, which is empty right after
/// such a character.
const BASH: &str = r#"_skep_complete() {
    local here=${COMP_WORDS[COMP_CWORD]} words=("${COMP_WORDS[@]:0:COMP_CWORD}")
    [[ -z $2 && $here == [=:]* ]] && words+=("$here")
    mapfile -t COMPREPLY < <("skep" __complete bash "${words[@]}" "$2" 2>/dev/null)
    case ${COMPREPLY-} in
        :files) COMPREPLY=(); compopt -o default ;;
        *[=:]) compopt -o nospace ;;
    esac
}
complete -o nosort -F _skep_complete NAMES
"#;

/// Can be evaluated at startup, or installed as `_skep` in zsh's function path.
const ZSH: &str = r#"#compdef NAMES
_skep_complete() {
    local line tab=$'\t'
    local -a values shown open
    while IFS= read -r line; do
        values+=("${line%%$tab*}")
        shown+=("${line/$tab/  -- }")
    done < <("skep" __complete zsh "${(@Q)words[1,CURRENT-1]}" "${(Q)PREFIX}" 2>/dev/null)
    [[ ${values[1]-} == :files ]] && { _files; return; }
    [[ ${values[1]-} == *[=:] ]] && open=(-S '')
    [[ "${shown[*]}" == *'  -- '* ]] && open+=(-l)
    (( $#values )) && compadd "${open[@]}" -V skep -d shown -a values
}
if [[ ${funcstack[1]-} == _skep ]]; then _skep_complete; else compdef _skep_complete NAMES; fi
"#;

const FISH: &str = r#"function __skep_complete
    set -l found ("skep" __complete fish (commandline -opc) (commandline -ct) 2>/dev/null)
    if test "$found[1]" = :files
        __fish_complete_path (commandline -ct)
    else
        string join \n -- $found
    end
end
"#;
