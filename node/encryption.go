package node

import (
	"context"
	"errors"

	"github.com/millrace/millrace/storage/objstore"
)

// composeEncryption gives the master keys to the archive, and follows their rotation.
func (n *Node) composeEncryption() {
	n.location.Open = func(url string) (objstore.Store, error) {
		store, err := n.cfg.OpenArchive(url)
		if err != nil {
			return nil, err
		}
		return &objstore.Encrypted{Store: store, Master: n.cfg.Encryption}, nil
	}
	if n.cfg.Encryption.Enabled() {
		n.keys.Master, n.keys.Chores, n.keys.Log = n.cfg.Encryption, &n.chores, n.log
		n.keys.Rewrap = func(ctx context.Context) error {
			return errors.Join(n.stores.log.Rewrap(), n.stores.state.Rewrap(), n.location.Rewrap(ctx))
		}
		n.loops = append(n.loops, n.keys.Run)
	}
}
