//! Forwarded cycles: offers, plans, consent and rebates; no IO.
