//! Prints when a job is due next: `next_run RULE TIME`. The rule is the service's label `skep.schedule.rule`.

#![expect(clippy::print_stdout, reason = "an example is a program")]

use std::error::Error;

use skep_node::schedule::Rule;

fn main() -> Result<(), Box<dyn Error>> {
    let [_, rule, time] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: next_run RULE TIME".into());
    };
    println!("{}", Rule::parse(rule)?.find_next_due(time.parse()?).ok_or("never")?);
    Ok(())
}
