//! Output of `skep shell-init SHELL` for a shell's startup file.

use super::{Shell, quote::quote_word};

/// Defines the function `dminit NAME`, which evaluates `skep env NAME`, and loads skep's
/// completions if the shell supports them.
///
/// `program` is skep's name or path.
pub fn shell_init(shell: Shell, program: &str) -> String {
    let skep = quote_word(shell, program);
    match shell {
        Shell::Sh => posix_script(&skep, shell),
        Shell::Bash => {
            format!("{}eval \"$({skep} completions bash)\"\n", posix_script(&skep, shell))
        }
        Shell::Zsh => format!(
            "{}(( $+functions[compdef] )) || {{ autoload -Uz compinit && compinit }}\n\
             eval \"$({skep} completions zsh)\"\n",
            posix_script(&skep, shell)
        ),
        Shell::Fish => format!(
            "function dminit --description 'Connect docker to a skep machine'\n    \
                 set -l script ({skep} env --shell fish $argv)\n    \
                 and eval (string join \\n -- $script)\n\
             end\n\
             {skep} completions fish | source\n"
        ),
        // Quotes do not nest inside backquotes, so an alias separates them. Semicolons are needed
        // because `eval` joins all lines.
        Shell::Tcsh => format!(
            "set skep_program = {skep};\n\
             alias skep_env '$skep_program:q env --shell tcsh';\n\
             alias dminit 'eval \"`skep_env \\!*`\"';\n"
        ),
        Shell::PowerShell => format!(
            "function dminit {{\n    \
                 $script = & {skep} env --shell powershell @args\n    \
                 if ($LASTEXITCODE -eq 0) {{ $script | Invoke-Expression }}\n\
             }}\n\
             & {skep} completions powershell | Out-String | Invoke-Expression\n"
        ),
        Shell::Cmd => format!(
            "@DOSKEY dminit=@FOR /f \"tokens=*\" %i IN ('{skep} env --shell cmd $*') DO @%i\n"
        ),
        Shell::Nu => format!(
            "def --env --wrapped dminit [...args] {{\n    \
                 load-env (^{skep} env --shell nu ...$args | from nuon)\n\
             }}\n"
        ),
        Shell::Emacs => format!(
            "(defun dminit (name)\n  \
               \"Connect docker to the skep machine NAME.\"\n  \
               (interactive \"sMachine: \")\n  \
               (with-temp-buffer\n    \
                 (call-process {skep} nil t nil \"env\" \"--shell\" \"emacs\" name)\n    \
                 (eval-buffer)))\n"
        ),
    }
}

/// Evaluate the script only if skep succeeds, so that an error stays visible.
fn posix_script(skep: &str, shell: Shell) -> String {
    format!(
        "dminit() {{\n    \
             skep_script=$({skep} env --shell {shell} \"$@\") && eval \"$skep_script\"\n\
         }}\n"
    )
}
