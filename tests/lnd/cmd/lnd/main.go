// Command lnd runs the unmodified lnd library with a cheap key derivation for its wallet.
//
// The default derivation takes seconds of CPU time and 256 MB at every start, to protect a password
// that these nodes do not have. lnd's "integration" build tag avoids that too, but it also changes
// the defaults of the protocol.
package main

import (
	"log"

	"github.com/btcsuite/btcwallet/waddrmgr"
	"github.com/lightningnetwork/lnd"
	"github.com/lightningnetwork/lnd/signal"
)

func run() error {
	interceptor, err := signal.Intercept()
	if err != nil {
		return err
	}
	config, err := lnd.LoadConfig(interceptor)
	if err != nil {
		return err
	}
	return lnd.Main(config, lnd.ListenerCfg{}, config.ImplementationConfig(interceptor), interceptor)
}

func main() {
	waddrmgr.DefaultScryptOptions = waddrmgr.FastScryptOptions
	if err := run(); err != nil {
		log.Fatal(err)
	}
}
