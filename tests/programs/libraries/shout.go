// A plugin for Extism whose code is in `main`. It prints, and frees its output before it logs.
package main

import (
	"bytes"
	"fmt"
)

//go:wasmimport extism:host/env input_length
func inputLength() uint64

//go:wasmimport extism:host/env input_load_u8
func inputLoad(at uint64) uint32

//go:wasmimport extism:host/env alloc
func alloc(length uint64) uint64

//go:wasmimport extism:host/env free
func free(block uint64)

//go:wasmimport extism:host/env store_u8
func store(at uint64, value uint32)

//go:wasmimport extism:host/env output_set
func outputSet(block uint64, length uint64)

//go:wasmimport extism:host/env log_info
func logInfo(block uint64)

func newBlock(data []byte) uint64 {
	block := alloc(uint64(len(data)))
	for at, value := range data {
		store(block+uint64(at), uint32(value))
	}
	return block
}

func main() {
	input := make([]byte, inputLength())
	for at := range input {
		input[at] = byte(inputLoad(uint64(at)))
	}
	fmt.Println("got", len(input), "bytes")
	output := newBlock(bytes.ToUpper(input))
	outputSet(output, uint64(len(input)))
	free(output)
	logInfo(newBlock([]byte("finished")))
}
