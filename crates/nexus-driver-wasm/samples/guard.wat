;; A sample plugin that implements the world in ../plugin.wit.
;;
;; Its hook refuses content that begins with `SECRET`, and rewrites content that begins with `shout` to upper case.
;; To show the node's limits, it misbehaves when the whole content is `loop`, `trap` or `grow`.
;; Its command `cat PATH` prints a text file.
(component
  (type $call-shape (record
    (field "before" bool)
    (field "action" string)
    (field "path" string)
    (field "old-path" (option string))
    (field "actor" string)
    (field "size" u64)
    (field "content" (option (list u8)))))
  (import "hook-call" (type $hook-call (eq $call-shape)))
  (type $verdict-shape (variant (case "allow") (case "refuse" string) (case "rewrite" (list u8))))
  (import "verdict" (type $verdict (eq $verdict-shape)))
  (import "read" (func $read (param "path" string) (result (result (list u8) (error string)))))

  ;; A separate module, because `read` needs the memory before the main module is instantiated.
  (core module $heap
    (memory (export "memory") 1)
    (global $free (mut i32) (i32.const 1024))
    ;; Nothing is ever freed: an instance serves one call.
    (func (export "realloc") (param $old i32) (param $old-size i32) (param $align i32) (param $size i32) (result i32)
      (local $at i32)
      (local $missing i32)
      (local.set $at (i32.and (i32.add (global.get $free) (i32.const 7)) (i32.const -8)))
      (global.set $free (i32.add (local.get $at) (local.get $size)))
      (local.set $missing (i32.sub (i32.add (i32.shr_u (global.get $free) (i32.const 16)) (i32.const 1)) (memory.size)))
      (if (i32.gt_s (local.get $missing) (i32.const 0))
        (then (drop (memory.grow (local.get $missing)))))
      (local.get $at)))
  (core instance $heap (instantiate $heap))
  (alias core export $heap "memory" (core memory $memory))
  (alias core export $heap "realloc" (core func $realloc))
  (core func $read (canon lower (func $read) (memory $memory) (realloc $realloc)))

  (core module $main
    (import "node" "memory" (memory 1))
    (import "node" "read" (func $read (param i32 i32 i32)))
    ;; The first 12 bytes hold the result: its variant, then the address and length of its payload.
    (data (i32.const 16) "SECRET")
    (data (i32.const 24) "shout")
    (data (i32.const 32) "loop")
    (data (i32.const 40) "trap")
    (data (i32.const 48) "grow")
    (data (i32.const 56) "cat")
    (data (i32.const 64) "no secrets here")
    (data (i32.const 80) "the only command is: cat PATH")

    (func $answer (param $case i32) (param $at i32) (param $length i32) (result i32)
      (i32.store (i32.const 0) (local.get $case))
      (i32.store (i32.const 4) (local.get $at))
      (i32.store (i32.const 8) (local.get $length))
      (i32.const 0))

    (func $begins (param $text i32) (param $length i32) (param $word i32) (param $left i32) (result i32)
      (if (i32.lt_u (local.get $length) (local.get $left)) (then (return (i32.const 0))))
      (loop $next
        (local.set $left (i32.sub (local.get $left) (i32.const 1)))
        (if (i32.ne (i32.load8_u (i32.add (local.get $text) (local.get $left)))
                    (i32.load8_u (i32.add (local.get $word) (local.get $left))))
          (then (return (i32.const 0))))
        (br_if $next (local.get $left)))
      (i32.const 1))

    (func $is (param $text i32) (param $length i32) (param $word i32) (param $word-length i32) (result i32)
      (i32.and (i32.eq (local.get $length) (local.get $word-length))
               (call $begins (local.get $text) (local.get $length) (local.get $word) (local.get $word-length))))

    (func $to-upper-case (param $text i32) (param $left i32)
      (local $at i32)
      (loop $next
        (local.set $left (i32.sub (local.get $left) (i32.const 1)))
        (local.set $at (i32.add (local.get $text) (local.get $left)))
        (if (i32.lt_u (i32.sub (i32.load8_u (local.get $at)) (i32.const 97)) (i32.const 26))
          (then (i32.store8 (local.get $at) (i32.sub (i32.load8_u (local.get $at)) (i32.const 32)))))
        (br_if $next (local.get $left))))

    (func (export "hook")
      ;; before; action; path; old-path; actor; size
      (param i32) (param i32 i32) (param i32 i32) (param i32 i32 i32) (param i32 i32) (param i64)
      (param $has-content i32) (param $text i32) (param $length i32)
      (result i32)
      (block $allow
        (br_if $allow (i32.eqz (local.get $has-content)))
        (if (call $begins (local.get $text) (local.get $length) (i32.const 16) (i32.const 6))
          (then (return (call $answer (i32.const 1) (i32.const 64) (i32.const 15)))))
        (if (call $begins (local.get $text) (local.get $length) (i32.const 24) (i32.const 5))
          (then
            (call $to-upper-case (local.get $text) (local.get $length))
            (return (call $answer (i32.const 2) (local.get $text) (local.get $length)))))
        (if (call $is (local.get $text) (local.get $length) (i32.const 32) (i32.const 4))
          (then (loop $again (br $again))))
        (if (call $is (local.get $text) (local.get $length) (i32.const 40) (i32.const 4))
          (then (unreachable)))
        (if (call $is (local.get $text) (local.get $length) (i32.const 48) (i32.const 4))
          (then (loop $again (drop (memory.grow (i32.const 16))) (br $again)))))
      (call $answer (i32.const 0) (i32.const 0) (i32.const 0)))

    (func (export "command") (param $name i32) (param $length i32) (param $arguments i32) (param $count i32) (result i32)
      (if (i32.and (call $is (local.get $name) (local.get $length) (i32.const 56) (i32.const 3))
                   (i32.eq (local.get $count) (i32.const 1)))
        (then
          ;; The result of `read` has the same layout as a command's result. Invalid UTF-8 causes a trap.
          (call $read (i32.load (local.get $arguments)) (i32.load offset=4 (local.get $arguments)) (i32.const 0))
          (return (i32.const 0))))
      (call $answer (i32.const 1) (i32.const 80) (i32.const 29))))
  (core instance $main (instantiate $main
    (with "node" (instance (export "memory" (memory $memory)) (export "read" (func $read))))))

  (func (export "hook") (param "call" $hook-call) (result $verdict)
    (canon lift (core func $main "hook") (memory $memory) (realloc $realloc)))
  (func (export "command") (param "name" string) (param "arguments" (list string)) (result (result string (error string)))
    (canon lift (core func $main "command") (memory $memory) (realloc $realloc))))
