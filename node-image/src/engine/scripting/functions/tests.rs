//! Tests of function libraries.

use super::*;

fn library(name: &str, body: &str) -> Vec<u8> {
    format!("#!lua name={name}\n{body}").into_bytes()
}

fn register(names: &[&str]) -> String {
    let one = |name: &&str| format!("redis.register_function('{name}', function() return 1 end)\n");
    names.iter().map(one).collect()
}

fn put(functions: &mut Functions, sources: &[Vec<u8>], existing: Existing) -> Result<(), String> {
    let put = functions.put(&Config::default(), sources, existing, Origin::Client, usize::MAX);
    put.map_err(|error| error.as_str().to_owned())
}

fn loaded(sources: &[(&str, &[&str])]) -> Functions {
    let sources: Vec<_> = sources.iter().map(|(of, names)| library(of, &register(names))).collect();
    let mut functions = Functions::default();
    put(&mut functions, &sources, Existing::Keep).unwrap();
    functions
}

/// Which functions each library has.
fn shape(functions: &Functions) -> Vec<String> {
    let of = |(name, library): (&String, &Library)| {
        let names: Vec<&str> = library.functions.keys().map(String::as_str).collect();
        format!("{name}: {}", names.join(" "))
    };
    functions.libraries().iter().map(of).collect()
}

fn call(functions: &Functions, name: &str) -> i64 {
    let found = functions.find(name.as_bytes()).unwrap().unwrap();
    found.code.call(()).unwrap()
}

#[test]
fn functions_are_found_in_any_case_and_called_by_the_name_that_they_were_given() {
    let functions = loaded(&[("one", &["Sum", "max"])]);
    assert_eq!(functions.find(b"SUM").unwrap().unwrap().name, "Sum");
    assert_eq!(call(&functions, "mAX"), 1);
    assert!(functions.find(b"min").unwrap().is_none());
    assert!(functions.find(b"\xff").unwrap().is_none());
    assert_eq!((functions.len(), functions.is_empty()), (2, false));
}

#[test]
fn what_fails_leaves_every_library_as_it_was() {
    let before = [("one", &["a", "b"][..]), ("two", &["c"][..])];
    let cases = [
        (library("one", &register(&["x"])), Existing::Keep, "ERR Library one already exists"),
        (
            library("one", &register(&["x", "C"])),
            Existing::Replace,
            "ERR Function C already exists",
        ),
        (library("new", &register(&["A"])), Existing::Keep, "ERR Function A already exists"),
        (library("new", "return 1"), Existing::Keep, "ERR No functions registered"),
        (library("new", "bad code"), Existing::Flush, "ERR Error compiling function"),
        (
            library("one", &(register(&["x"]) + "redis.register_function('y', 1)")),
            Existing::Replace,
            "ERR Error registering functions: ERR second argument",
        ),
        (library("new", "\x1bLua"), Existing::Flush, "ERR Error compiling function"),
        (b"return 1".to_vec(), Existing::Flush, "ERR Missing library metadata"),
    ];
    for (bad, existing, wanted) in cases {
        let mut functions = loaded(&before);
        let shape_before = shape(&functions);
        // The good one before it must not stay either.
        let good = library("good", &register(&["g"]));
        let error = put(&mut functions, &[good, bad], existing).unwrap_err();
        assert!(error.starts_with(wanted), "{error}");
        assert_eq!(shape(&functions), shape_before, "{wanted}");
        assert_eq!([call(&functions, "a"), call(&functions, "c")], [1, 1]);
        assert!(functions.find(b"g").unwrap().is_none() && functions.find(b"x").unwrap().is_none());
    }
}

#[test]
fn a_library_that_takes_another_ones_place_takes_all_of_it() {
    let mut functions = loaded(&[("one", &["a", "b"]), ("two", &["c"])]);
    // Names may move between libraries that come together.
    let new = [library("one", &register(&["c"])), library("two", &register(&["a"]))];
    put(&mut functions, &new, Existing::Replace).unwrap();
    assert_eq!(shape(&functions), ["one: c", "two: a"]);
    assert!(functions.find(b"b").unwrap().is_none());
    put(&mut functions, &[library("three", &register(&["z"]))], Existing::Flush).unwrap();
    assert_eq!(shape(&functions), ["three: z"]);
    put(&mut functions, &[], Existing::Flush).unwrap();
    assert!(functions.is_empty());
}

#[test]
fn deleted_libraries_leave_nothing_in_lua() {
    let mut functions = loaded(&[("one", &["a"])]);
    let engine = Rc::clone(functions.engine.as_ref().unwrap());
    let kept = functions.libraries["one"].functions["a"].kept.clone();
    assert!(engine.kept(&kept).is_ok());
    assert_eq!(functions.delete("one"), Ok(true));
    assert_eq!(functions.delete("one"), Ok(false));
    assert!(engine.kept(&kept).is_err());
    // Nor does one that fails after it has registered something.
    let half = library("half", &(register(&["h"]) + "local x = nil + 1"));
    put(&mut functions, &[half], Existing::Keep).unwrap_err();
    assert!(engine.kept("1").is_err());
}

#[test]
fn loading_is_bounded_in_time_and_in_what_it_registers() {
    let mut functions = Functions::default();
    let began = std::time::Instant::now();
    let error = put(&mut functions, &[library("l", "while true do end")], Existing::Keep);
    assert_eq!(error.unwrap_err(), "ERR Error registering functions: ERR FUNCTION LOAD timeout");
    assert!(began.elapsed() < Duration::from_secs(60));
    let long = "x".repeat(10 << 20);
    let many = format!(
        "local d = '{long}' for i = 1, 100 do redis.register_function{{function_name = 'f' .. i, \
         callback = function() end, description = d}} end"
    );
    let error = put(&mut functions, &[library("l", &many)], Existing::Keep).unwrap_err();
    assert!(
        error.ends_with("the library exceeds the size limit for registered functions"),
        "{error}"
    );
    assert!(functions.is_empty());
}

#[test]
fn a_library_finds_nothing_but_what_registers_functions() {
    let mut functions = Functions::default();
    for global in ["math", "string", "pcall", "_G", "KEYS", "loadstring"] {
        let source = library("l", &format!("local x = {global}"));
        let error = put(&mut functions, &[source], Existing::Keep).unwrap_err();
        assert!(error.contains(&format!("nonexistent global variable '{global}'")), "{error}");
    }
    let stolen = "local r = redis
        r.register_function('f', function() r.register_function('g', function() end) end)";
    put(&mut functions, &[library("l", stolen)], Existing::Keep).unwrap();
    let found = functions.find(b"f").unwrap().unwrap();
    let error = found.code.call::<()>(()).unwrap_err().to_string();
    assert!(error.contains("can only be called on FUNCTION LOAD command"), "{error}");
    assert_eq!(shape(&functions), ["l: f"]);
}
