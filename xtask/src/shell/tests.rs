use super::*;

#[test]
fn one_failed_step_fails_the_whole_and_the_others_still_run() {
    let mut steps = Steps::default();
    let mut later_step_ran = false;
    steps.step("first", || bail!("no"));
    steps.step("second", || {
        later_step_ran = true;
        Ok(())
    });
    let error = steps.finish().expect_err("a step failed");
    assert!(later_step_ran);
    assert_eq!(
        error.to_string(),
        "failed steps: first; see the errors above"
    );
}

#[test]
fn a_step_that_failed_beside_the_others_fails_the_whole() {
    let (mut steps, mut beside) = (Steps::default(), Steps::default());
    beside.step("beside", || bail!("no"));
    steps.append(beside);
    assert!(steps.finish().unwrap_err().to_string().contains("beside"));
}

#[test]
fn a_program_that_fails_is_an_error_that_names_it() {
    let error = run("false", ["at", "all"]).expect_err("it always fails");
    assert_eq!(error.to_string(), "`false at all` failed: exit status: 1");
}

#[test]
fn a_program_that_is_not_there_does_not_succeed() {
    assert!(!succeeds("no-such-program-anywhere", ["--version"]));
}

#[test]
fn a_child_does_not_inherit_the_description_of_our_package() {
    let names = ["CARGO_HOME", "CARGO_MANIFEST_DIR", "CARGO_PKG_NAME"];
    let mut command = Command::new("/usr/bin/env");
    command.env_clear().envs(names.map(|name| (name, "x")));
    remove_package_variables(&mut command, names.into_iter().map(OsString::from));
    let printed = command.output().expect("env prints the environment").stdout;
    assert_eq!(String::from_utf8_lossy(&printed), "CARGO_HOME=x\n");
}

#[test]
fn a_step_over_its_budget_is_reported_and_passes() {
    let mut steps = Steps::default();
    steps.step_within("slow", Some(Duration::ZERO), || run("true", [""]));
    assert!(steps.report[0].ends_with("OVER its budget of 0 s"));
    steps.finish().unwrap();
}

#[test]
fn only_a_skip_that_could_have_been_avoided_fails() {
    let passes = |tests: &[String], is_failure| {
        let mut steps = Steps::default();
        steps.skip(tests, "no root", is_failure);
        steps.finish().is_ok()
    };
    assert!(passes(&[], true) && passes(&["a".to_owned()], false));
    assert!(!passes(&["a".to_owned()], true));
}
