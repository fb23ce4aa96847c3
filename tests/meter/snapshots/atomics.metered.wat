(module
  (type (;0;) (func (param i32 i64) (result i64 i64)))
  (type (;1;) (func (param i32 i64) (result i32 i64)))
  (type (;2;) (func (param i64) (result i32 i64)))
  (type (;3;) (func (param i64) (result i64)))
  (import "compute" "refill" (func (;0;) (type 3)))
  (memory (;0;) 1)
  (global (;0;) (mut i64) i64.const 0)
  (export "memory" (memory 0))
  (export "run" (func 3))
  (export "compute_atomic_trap" (global 0))
  (export "compute_global_0" (global 0))
  (export "compute_start_gas_4097" (memory 0))
  (func (;1;) (type 0) (param i32 i64) (result i64 i64)
    (local i64 i32 i64)
    local.get 1
    i64.const -3
    i64.add
    local.set 1
    block (result i64) ;; label = @1
      block ;; label = @2
        local.get 0
        i64.const 1
        local.set 2
        local.tee 3
        i32.const 7
        i32.and
        br_if 0 (;@2;)
        local.get 1
        i64.const -6
        i64.add
        local.set 1
        local.get 3
        local.get 3
        i64.load
        local.tee 4
        local.get 2
        i64.add
        i64.store
        local.get 4
        br 1 (;@1;)
      end
      local.get 1
      i64.const -1
      i64.add
      local.set 1
      i64.const 1
      global.set 0
      unreachable
    end
    local.get 1
  )
  (func (;2;) (type 1) (param i32 i64) (result i32 i64)
    (local i32 i32 i32 i32)
    local.get 1
    i64.const -9
    i64.add
    local.set 1
    block (result i32) ;; label = @1
      block ;; label = @2
        local.get 0
        i32.const 0
        i32.const 1
        local.set 2
        local.set 3
        local.set 4
        local.get 4
        local.get 2
        local.get 4
        i32.load8_u offset=3
        local.tee 5
        local.get 5
        local.get 3
        i32.const 255
        i32.and
        i32.eq
        select
        i32.store8 offset=3
        local.get 5
        br 1 (;@1;)
      end
      unreachable
    end
    local.get 1
  )
  (func (;3;) (type 2) (param i64) (result i32 i64)
    (local i32)
    local.get 0
    i64.const -3
    i64.add
    local.set 0
    block (result i32) ;; label = @1
      block ;; label = @2
        i32.const 6
        local.tee 1
        i32.const 2
        i32.add
        i32.const 3
        i32.and
        br_if 0 (;@2;)
        local.get 0
        i64.const -3
        i64.add
        local.set 0
        local.get 1
        i32.load offset=2
        br 1 (;@1;)
      end
      local.get 0
      i64.const -1
      i64.add
      local.set 0
      i64.const 1
      global.set 0
      unreachable
    end
    local.get 0
  )
)

