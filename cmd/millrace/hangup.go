package main

import (
	"os"
	"os/signal"
	"sync"
	"syscall"
)

// onHangup calls handle for each SIGHUP, which would otherwise end the process without a message, until stop is called.
func onHangup(handle func()) (stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP)
	var handling sync.WaitGroup
	handling.Go(func() {
		for range signals {
			handle()
		}
	})
	return func() {
		signal.Stop(signals)
		close(signals)
		handling.Wait()
	}
}
