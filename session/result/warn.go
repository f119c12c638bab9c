package result

// Warn sends warnings (01000).
func Warn(out Output, warnings []string) error {
	for _, text := range warnings {
		if err := out.Notice("01000", text); err != nil {
			return err
		}
	}
	return nil
}
