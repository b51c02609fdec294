package batchhash

import (
	"os"
	"syscall"
	"testing"
)

func TestMessagesAtTheEndOfAPage(t *testing.T) {
	page := os.Getpagesize()
	memory, err := syscall.Mmap(-1, 0, 2*page, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Munmap(memory)
	copy(memory, randomBytes(page))
	if err := syscall.Mprotect(memory[page:], syscall.PROT_NONE); err != nil {
		t.Fatal(err)
	}
	var messages []message
	for n := range laneBytes {
		messages = append(messages, message{head: memory[page-n%70 : page], body: memory[page-n : page]})
	}
	check(t, messages)
}
