manifestVersion: 1
id: debal
category: bitcoin
name: DEBAL
version: "0.3.0"
tagline: Set fees and rebalance your Lightning channels within a budget
description: >-
  DEBAL shows whether your routing node makes money, sets its fees, and rebalances channels when the
  expected fees exceed the cost. It works alone, or in a group of nodes that share circular payments.


  It starts in observe mode, in which it changes nothing. You choose whether it then asks for each
  approval or acts by itself, and how much it may spend in a day. It cannot spend on-chain funds.


  DEBAL has not run with real funds yet.
dependencies:
  - lightning
port: 8473
path: ""
defaultUsername: ""
deterministicPassword: true
# The store adds the gallery; attach the screenshots of this directory to the submission.
gallery: []
releaseNotes: ""
# These are for the submitter to fill in.
developer: ""
website: ""
repo: ""
support: ""
submitter: ""
submission: ""
