(module
  (type (;0;) (func (param i32 i64) (result i64)))
  (type (;1;) (func (param i64) (result i64)))
  (type (;2;) (func (param i32 i64) (result i32 i64)))
  (type (;3;) (func (param i64) (result i32 i64)))
  (type (;4;) (func (param i64) (result i64)))
  (import "compute" "refill" (func (;0;) (type 4)))
  (memory (;0;) 1)
  (global (;0;) (mut i64) i64.const 0)
  (export "memory" (memory 0))
  (export "run" (func 3))
  (export "compute_exception" (global 0))
  (export "compute_global_0" (global 0))
  (export "compute_start_gas_4097" (memory 0))
  (func (;1;) (type 2) (param i32 i64) (result i32 i64)
    local.get 1
    i64.const -1
    i64.add
    local.set 1
    block (result i32) ;; label = @1
      block ;; label = @2
        local.get 0
        if ;; label = @3
          local.get 1
          i64.const -3
          i64.add
          local.set 1
          local.get 0
          i64.extend_i32_u
          i64.const 32
          i64.shl
          i64.const 1
          i64.or
          global.set 0
          br 1 (;@2;)
        end
        local.get 1
        i64.const -1
        i64.add
        local.set 1
        i32.const 5
        br 1 (;@1;)
      end
      i32.const 0
    end
    local.get 1
  )
  (func (;2;) (type 2) (param i32 i64) (result i32 i64)
    block (result i32) ;; label = @1
      local.get 0
    end
    local.get 1
  )
  (func (;3;) (type 3) (param i64) (result i32 i64)
    local.get 0
    i64.const -2267742732297
    i64.add
    local.set 0
    local.get 0
    i64.const -9223372035781033984
    i64.and
    i64.const 0
    i64.ne
    (@metadata.code.branch_hint "\00")
    if ;; label = @1
      local.get 0
      call 0
      local.set 0
    end
    block (result i32) ;; label = @1
      block ;; label = @2
        block (result i32) ;; label = @3
          block (result i32) ;; label = @4
            block ;; label = @5
              i32.const 7
              local.get 0
              call 2
              local.set 0
              local.get 0
              call 1
              local.set 0
              global.get 0
              i32.wrap_i64
              br_if 0 (;@5;)
              br 1 (;@4;)
            end
            local.get 0
            i64.const -3
            i64.add
            local.set 0
            global.get 0
            i32.wrap_i64
            i32.const 1
            i32.eq
            if ;; label = @5
              local.get 0
              i64.const -4
              i64.add
              local.set 0
              global.get 0
              i64.const 32
              i64.shr_u
              i32.wrap_i64
              i64.const 0
              global.set 0
              br 2 (;@3;)
            end
            br 2 (;@2;)
          end
        end
        local.get 0
        i64.const -1
        i64.add
        local.set 0
        br 1 (;@1;)
      end
      i32.const 0
    end
    local.get 0
    i64.const 2267742732288
    i64.add
  )
)

