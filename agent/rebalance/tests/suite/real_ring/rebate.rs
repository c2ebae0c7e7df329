//! Conformance checks for every [`RebateNode`].

use debal_rebalance::rebates::{InvoiceState, PaymentState, RebateNode};
use debal_test_support::wait_for_async;
use sha2::{Digest, Sha256};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const AMOUNT_MSAT: u64 = 900_000;

/// Every route from the payer to the payee passes one of the forwarders, which charge a fee.
/// `seed` and the number after it make the preimages.
pub async fn is_paid_once<const N: usize>(
    payer: &dyn RebateNode,
    forwarders: [&dyn RebateNode; N],
    payee: &dyn RebateNode,
    seed: u8,
) {
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let hash = Sha256::digest([seed; 32]).into();
    let amount_msat = AMOUNT_MSAT + u64::from(seed);
    assert_eq!(payee.invoice_state(hash).await, Ok(InvoiceState::Unknown));
    let invoice = payee.create_invoice([seed; 32], amount_msat, "rebate", 600).await.unwrap();
    assert_eq!(payee.create_invoice([seed; 32], 1, "again", 9).await.as_ref(), Ok(&invoice));
    let terms = payer.decode_invoice(&invoice).await.unwrap();
    assert_eq!((terms.hash, terms.amount_msat), (hash, amount_msat));
    assert!(terms.expires_s >= now_s + 600, "{terms:?}");
    assert!(payer.decode_invoice(&format!("{invoice}q")).await.is_err());
    assert_eq!((payer.is_unused(hash).await, payee.is_unused(hash).await), (Ok(true), Ok(false)));

    let capped = payer.pay_invoice(&invoice, 0).await;
    assert!(matches!(capped, Ok(PaymentState::Failed { .. })), "{capped:?}");
    assert_eq!(payee.invoice_state(hash).await, Ok(InvoiceState::Open));
    let paid = payer.pay_invoice(&invoice, 5_000).await.unwrap();
    let PaymentState::Succeeded { fee_msat } = paid else { panic!("{paid:?}") };
    assert_eq!(payer.pay_invoice(&invoice, 5_000).await.as_ref(), Ok(&paid));
    assert_eq!(payer.payment_state(hash).await, Ok(paid));
    assert_eq!(payee.cancel_invoice(hash).await, Ok(InvoiceState::Paid));

    let mut earned_msat = Vec::new();
    for node in forwarders {
        let public = node.public_channels().await.unwrap();
        let forwards = node.forwards(now_s).await.unwrap().into_iter();
        for forward in forwards.filter(|forward| forward.amount_out_msat == amount_msat) {
            assert!(public.contains(&forward.channel_in) && public.contains(&forward.channel_out));
            earned_msat.push(forward.amount_in_msat - amount_msat);
        }
        assert_eq!(node.forwards(now_s + 3_600).await, Ok(Vec::new()));
    }
    assert_eq!(earned_msat, [fee_msat]);

    let preimage = [seed + 1; 32];
    let hash = Sha256::digest([seed + 1; 32]).into();
    assert_eq!(payee.cancel_invoice(hash).await, Ok(InvoiceState::Unknown));
    let invoice = payee.create_invoice(preimage, amount_msat, "rebate", 600).await.unwrap();
    assert_eq!(payee.cancel_invoice(hash).await, Ok(InvoiceState::Cancelled));
    let refused = payer.pay_invoice(&invoice, 5_000).await;
    // Core Lightning lists a failed payment as pending for a moment after it has answered.
    if refused == Ok(PaymentState::Pending) {
        let has_ended = async || payer.payment_state(hash).await != Ok(PaymentState::Pending);
        wait_for_async("the payment to end", Duration::from_secs(60), has_ended).await;
    } else {
        assert!(matches!(refused, Ok(PaymentState::Failed { .. })), "{refused:?}");
    }
    assert!(matches!(payer.payment_state(hash).await, Ok(PaymentState::Failed { .. })));
}
